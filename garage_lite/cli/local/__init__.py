"""Commands that run a service or work on this machine's files. Some also call a running node.

server         `server` and `node id`
quick_start    `quick-start`
volume         `server` with a volume
appliance      `appliance`, `setup-code` and `reset-admin`
privileged     `caretaker`, the privileged service
join           `node join`
recovery       `recovery-kit create` and `recovery-kit restore`
backup         `backup create`, `list`, `verify` and `restore`
backup_*       the commands of the schedule, and the input and output of all `backup` commands
friend         the `friend` commands
cluster_key    the `cluster-key` commands
export         `export`
doctor         offline check and repair of a stopped node
stopped_node   the lock for commands that need the node stopped
update         `update`
schema         `admin-api-schema`
unsupported    Garage's offline database commands, which do not apply here
"""
