"""What an owner does with the versions of a bucket. Each call does a bounded amount of work and
returns a position from which the caller can continue, so the node keeps no state.

    scan            reads pages of versions, and measures the space of old versions
    deleted         finds deleted objects
    deletions       groups deleted objects into the rows of the bin
    placing         finds the name under which a version comes back
    undo_check      checks whether the files of an alert are back
    recovery        makes an earlier version of one key current
    rename          gives a key and all its versions a new name
    rename_plan     defines a rename's request, and the rows of its copies
    rename_rules    decides which versions move, and whether they may replace a file
    rename_survey   reads and checks both keys
    rename_copy     stores one copy
    rename_removal  removes the copied versions from the old name
    rename_batch    moves many short histories at once
    emptying        empties a bucket or its bin, or removes its old versions
"""
