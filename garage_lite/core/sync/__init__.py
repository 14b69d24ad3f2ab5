"""The rules of anti-entropy and recovery. The package is pure; core/cluster/sync does the I/O.

digest              shards, and the digests that replicas compare
range_index         the digests of a shard's key ranges
ranges              finds differing rows by subdividing key ranges
batches             packs transferred rows into bounded WAL records
change_feed         recently changed rows, for peers that poll
recovery            when a node that has lost rows may serve reads again
missed_collections  whether to believe stored records that this node missed a tombstone collection
"""
