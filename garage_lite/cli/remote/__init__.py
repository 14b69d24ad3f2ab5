"""Commands that call the Admin API of a running node over RPC.

status         `status`, `health` and `stats`
health         `events`, `troubles` and `node reachable`
layout         the `layout` commands
nodes          cluster membership, invitations and the storage limit
membership     the choices of a removed node's owner
bucket         the `bucket` commands
protection     the `bucket` commands for Object Lock and the presets
bucket_restore `bucket restore` and `bucket restore-status`
backup_files   `backup browse` and `backup restore-files`
key            the `key` commands
account        the `account` commands, and `key policy`
admin_token    the `admin-token` commands
access         a bucket's policy, public access block and object ACLs
blocks         the `block` commands
domain         the `domain` commands
auto_update    the `auto-update` commands
dynamic_dns    the `dynamic-dns` commands
notifications  the `notification` commands
maintenance    `worker`, `repair`, `meta` and `json-api`
versions       `bucket versioning` and `bucket empty`
import_folder  starts the reader of `import FOLDER`
imports        `import` and `import-status`
mirror         the `mirror` commands
losses         the `loss` commands
disks          `disk list` and `disk acknowledge`
disk_jobs      prints a disk job, and runs one through the node alone
disk_replace   the `disk` commands on the node's machine, which use appliance/disk_job.py
disk_appliance hands those commands to an appliance
"""
