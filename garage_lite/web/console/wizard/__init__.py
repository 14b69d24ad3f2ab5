"""The setup wizard, which leads from an unclaimed machine to its first stored object.

steps             parts shared by all pages
claim             step 1: setup code and password
storage           step 2: data directory and capacity; by default, starts the node
disks             whole disks as options in step 2
add_disk          adds a data disk to a node that is set up
offline_jobs      repairs such a node's files, or sets an empty or removed one up again
old_data          shows and deletes the data that this has set aside
replace_disk      replaces or removes one of its disks
cluster           on request, after step 2: create, join or restore
old_disk          continues the node on the chosen disk, instead of the further steps
location          after `cluster`: name and zone; starts the node
bucket            the first bucket; on request, encryption or an application's preset and key
connect           step 3: offers a backup; application settings and a test
pairing_server    sets the machine up without these pages, when another node's console adds it
backup_choice     restore from a backup: choose the backup
backup_opening    restore from a backup: its passphrase and generation
restore           restore from a backup: target, progress and result
"""
