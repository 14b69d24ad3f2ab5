"""Local persistent storage of one node: the metadata store and the blocks. It knows nothing of
peers or clients.

    replica          applies table changes to the metadata store as durable records
    range_reads      this replica's responses to range reads and listings
    file_index       keeps the file indexes in step with the object rows, and builds them
    growth           which writes a node without space still accepts
    losses           the file that records unaccepted losses
    high_water       detects that the metadata is older than at the last run
    moved_metadata   keeps a node from starting on metadata that has moved to another disk
    set_aside        the metadata that a node had before it joined its cluster again
    footprints       what this node stores for the buckets that have a quota
    monitor          the node's disks and their states
    monitored_files  reports every call and error to the disk that it concerns
    waiting          waits for a thread's job until its disk stops responding
    unsaved_errors   the disks' I/O errors, while the metadata can't be written
    fs               file system primitives and Linux system information
    lsm              the metadata store: file I/O and background work of the LSM tree
    block            the data directories, and what all blocks in them share
    block_files      reading the blocks of data format 1, which have a file each
    pack             blocks in pack files
"""
