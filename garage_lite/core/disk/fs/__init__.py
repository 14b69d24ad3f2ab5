"""File system primitives, and system information that Linux exposes as files. It knows none of the
node's storage formats.

    files          the production implementation of the `Files` port
    atomic         atomic replacement of small files, durable creation of directories
    attributes     owners, modes and dates on disks that may not allow a change
    foreign        entries that other software creates in the node's directories
    causes         why a path can't be used, for the errors at a node's start
    access         the node's files that this user may not open
    lock           locks on a metadata directory and an export folder
    bad_sectors    reading files that have unreadable pages
    mounts         mounted file systems and their disks
    mount_points   whether the disk that a path belongs to is mounted
    interfaces     the machine's IP addresses and default gateway
"""
