"""The rules of anti-entropy and recovery. The package is pure; core/cluster/sync does the I/O.

digest       shards, and the digests that replicas compare
batches      packs transferred rows into bounded WAL records
change_feed  recently changed rows, for peers that poll
recovery     when a node that has lost rows may serve reads again
"""
