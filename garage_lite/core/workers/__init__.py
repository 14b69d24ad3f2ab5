"""The background work of a node. Each worker is a short loop of bounded steps, run by
`runtime/runner.py`.

    registry         creates the workers and exposes operator commands
    lifecycle        daily run of the bucket lifecycle rules
    lifecycle_scan   expiration of one bucket's versions and uploads
    future_dates     brings forward what a clock that was ahead has scheduled
    index_build      runs the build of a bucket's file index
    notifications    delivery of queued event notifications
    snapshots        periodic metadata snapshots
    alert_checks     checks whether the files of a mass change are back
    bucket_jobs      the reports and limits that a restore and a purge share
    bucket_purge     removes what an access key wrote after a given time
    bucket_restore   restores a bucket to an earlier time, or undoes one author's changes
    restore_actions  carries out its plan for one key
    restore_progress how far a restore has come, and what it tells the alerts
    losses           notices losses, and does what follows from them
    high_water       records how far the metadata has come, to detect older metadata
    copy_check       when this node last had every acknowledged write
    retirement       keeps a retiring node's files until the only other copy is complete
    key_uses         when and from where each access key was last used
    loop_lag         event loop lag measurement
    runtime/         the framework that runs workers, long jobs and repairs
    membership/      the ways out for a node that was removed
    folders/         moves, copies, deletions and restores of folders
    block/           workers that maintain blocks
    block_files/     moves the blocks of data format 1 into packs
    table/           workers that maintain metadata tables
"""
