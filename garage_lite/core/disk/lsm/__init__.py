"""The metadata store: the file I/O and background work of the LSM tree whose formats are in
`core/lsm`. Keys and values are opaque bytes.

    store            `MetadataStore`: reads, commits and backpressure
    options          the store's options and status report
    records          the records that wait for the WAL, and the observers of their rows
    stalls           fails the writes while the disk is not responding
    loop_reads       bounds the event loop's wait for a page that is not cached
    reserve          which records a nearly full disk still accepts
    wal_writer       group commit to the WAL files, and their recycling
    memtables        the active and the frozen memtable
    sstable_files    reading and writing SSTable files
    parity           reading SSTables through their parity files, and repairing both
    scrubber         verifies and repairs the files of an open store
    live_files       the manifest and the set of live SSTables
    compactor        flushes, compaction and spare WAL files on a background thread
    reclaimer        rewrites SSTables that hold many dead rows
    dead_rows        finds and estimates the dead rows of an SSTable
    recovery         opening a directory and replaying the WAL
    snapshot         creating, pruning and restoring snapshots
    stats            commit latency and estimated row counts
    doctor           offline check of a metadata directory
    salvage          random access to the readable rows of a damaged directory
    repair           offline repair of a damaged metadata directory
"""
