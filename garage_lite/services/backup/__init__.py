"""Backup and restore of a node or a cluster: its rows, blocks, keys and settings.

The package reaches blocks only through the block store, and finds them by the references in the
metadata, so a backup does not depend on how the block store arranges its files.

    errors         the error that every part may raise
    host           locks, mount points and file ownership
    passphrase     generates passphrases, and reads them as people type them
    secret_file    the passphrases and credentials of the scheduled destinations
    due            decides when a run or a check is due
    time_left      estimates how long a job still takes
    read_progress  the progress of reads that are on their way
    repository/    the files of a backup, in any destination
    location       the address of a destination, and what opens it
    backends/      the kinds of destination
    opening/       opens a backup of either format, and finds its root
    history        decides whether a node's state may replace a backup
    contents       the tables of a generation, and the blobs that its rows refer to
    left_out       the buckets that the owner leaves out of a destination
    readers/       read one generation, whichever format it has
    generations    chooses a generation, and removes what none needs
    listing        describes the generations of a backup
    sources/       what a backup reads from
    check/         checks a backup
    create/        adds a generation
    restore/       restores a node, its lost blocks or its cluster keys
    schedule/      runs a node's scheduled backups and checks
    service        the running node's part: takes the owner's requests
    files/         browses, exports and restores single files
    api/           the admin operations, and the RPC for commands
"""
