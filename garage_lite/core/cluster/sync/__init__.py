"""Brings replicas back into agreement: anti-entropy, tombstone collection and recovery from lost
data. The workers in core/workers decide when these run.

    anti_entropy  assembles the components below
    service       serves digests, row hashes and rows to peers
    exchange      synchronizes one shard with one peer
    range_search  finds the rows in which two replicas of a large shard differ
    digests       computes and maintains this node's shard digests
    tombstone_gc  drops tombstones on all replicas in two phases
    flush         makes the replicas of one bucket exchange their rows now
    recovery      tracks the shards in which this node may have lost rows
    losses        decides whether the metadata is in doubt, until the owner accepts a loss
    incarnations  detects lost data from peers' records of this node's store
"""
