"""Moves, copies, deletions and restores of folders and selections, as jobs that outlive a request
and a restart. They act through `core/store/files/` for the person who asked.

    record    what was asked, and how far it has come; the stored form
    places    what a job reads or changes, and which jobs exclude each other
    claims    the same across the nodes of a cluster
    tasks     what each kind checks and does, one page of keys at a time
    notes     tells a repeated move or copy from a first one
    rules     how a job goes on after each file, error and pass
    run       the phases of one job, with its retries
    service   the jobs of a node: admission, fairness, storage and resumption
"""
