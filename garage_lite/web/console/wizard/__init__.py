"""The setup wizard, which leads from an unclaimed machine to its first stored object.

steps             parts shared by all pages
claim             step 1: setup code and password
storage           step 2: data directory and capacity
disks             whole disks as options in step 2
add_disk          adds a data disk to a node that is set up
offline_jobs      repairs such a node's files
replace_disk      replaces or removes one of its disks
cluster           step 3: create, join or restore
old_disk          continues the node on the chosen disk, instead of steps 4 to 6
location          step 4: name and zone; starts the node
bucket            step 5: first bucket and access key
connect           step 6: application settings and a test
backup_choice     restore from a backup: choose the backup
restore           restore from a backup: target, progress and result
"""
