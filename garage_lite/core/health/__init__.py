"""Health monitoring logic, which turns a node's observations into conditions, events and remedies.
It does no I/O.

    kinds         how a kind of condition is declared
    conditions    the kinds of the node and the cluster, and the rules that find them
    absent_holders  missing blocks that a former storage node may have
    disks         the state machine of one disk
    smart         what a SMART report means, and when a drive is read
    events        records the start and end of each condition once
    losses        the losses that the owner has yet to accept
    notices       states that raise no alert, such as a node that is still copying
    file_systems  the file systems on which a power cut can lose acknowledged writes
    backups       the record of a node's backups, and when one is overdue
    remedies      the form of an action, and the actions that change the layout
"""
