"""File formats and algorithms of the LSM tree that stores metadata. This package does no I/O;
core/disk/lsm reads and writes the files.

    wal          record format of the write-ahead log, and its reader
    overlay      rows that are waiting for the WAL
    memtable     the newest rows, in memory
    sstable      format of the immutable sorted files, and their builder
    bloom        the Bloom filter of an SSTable
    parity       format of the file from which damaged pages of an SSTable are reconstructed
    manifest     the list of live SSTables
    compaction   size-tiered compaction policy
    dead_rows    when dead rows make an SSTable worth rewriting
    merge        batch-wise merging of sorted sources
    cache        LRU cache with a size limit in bytes
    doctor       offline integrity checks of SSTables and WAL files
"""
