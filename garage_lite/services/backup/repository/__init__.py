"""The files of a backup, in any destination. It knows blobs and rows, but not what they mean.

    root        the root file, which lists the generations
    keys        the keys of a backup, and the encryption of its files
    pack        the layout of a pack
    retention   decides which generations to keep
    backend     what a destination must be able to do
    scratch     a job's temporary database, for what does not fit in memory
    caches      where a node keeps the cache of each backup
    cache       what a node keeps of a backup between jobs
    index       the cached list of files and blobs
    buffers     divides the memory for packs and read-ahead among jobs
    traffic     reports the bytes of packs that are on their way
    blobs       reads and adds blobs
    tables      stores tables of rows in blobs, as changes to the previous generation
    second_copies  keeps each metadata blob in two packs
    readers     keeps pruning from removing what is being read
    prune       removes the blobs that no generation needs
    prune_schedule decides when a backup is due for that

The manual's page "Backup format" describes the bytes.
"""
