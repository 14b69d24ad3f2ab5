"""Converts the small records that earlier releases stored on a node to their current form. No I/O.

The module that owns a record passes it through its migration whenever it loads it, and then reads
only the current form. That covers the start of a node, a restore and the commands on a stopped
node alike. The result reaches the disk with the owner's next save. A migration itself writes
nothing, so it needs no space, can't be interrupted, and works on a read-only disk or a backup.

A migration takes and returns plain maps and lists, and knows none of today's classes. It leaves
the current form as it is. It also leaves a record that it does not recognize, so that the owner
reports the damage. The previous release must be able to read its result.

backups      the record of backups, the file of passphrases, and the name of a snapshot
console      the wizard's form values, and the entries of the audit log
dynamic_dns  the state of dynamic DNS
jobs         the records of imports and of restores from a backup
losses       the rows about losses and about a recovery
messages     the codes of stored messages
"""
