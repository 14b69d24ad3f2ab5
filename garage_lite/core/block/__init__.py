"""Formats and policies for data blocks. This package does no I/O; core/disk/block stores blocks and
core/cluster/block transfers them.

    chunker          splits a stream into blocks
    format           file names, compression and verification
    pack_format      the records of a pack file, and when to compact it
    pack_index       the rows that index the pack files
    read_ahead       finds the locations of consecutive blocks without a lookup for each
    placement        assigns blocks to data directories
    markers          identifies data directories by their marker files
    refcount         counts the live references to a block
    resync           rows of the resync queue, and the decision for each block
    resync_counts    the current length of the resync queue
    space            when a node is short of space, and what it tells a refused client
    scrub            state and schedule of the scrub
    walk             the position of the walk that looks for every referenced block
    pacing           tranquility, bandwidth limits and batch sizes for background work
    forwarding       when a block goes to one replica only, which passes it on
    replica_choice   latency estimates and Maglev hashing for choosing a replica to read
"""
