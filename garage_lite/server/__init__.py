"""Runs a configured node as a process, with its listeners and its connections to external services.

main              startup, signal handling and graceful shutdown
listeners         opens and drains the admin, console, S3, website and K2V listeners
https             opens ports 443 and 80 for a node that has a domain
host_names        gives the store and the other nodes this node's host names
admin_context     builds the node's context, with the Admin API's parts
services          connects alerts, transfers, folder jobs, friends and dynamic DNS to the node
auto_update       connects the updates to the console and the node
node_admins       asks the nodes whether their own administrator can log in
mirror_doubt      tells the mirrors whether the cluster may have lost objects
default_bucket    creates the default access key and bucket
first_start       gives a node in a volume its role and the key of MINIO_ROOT_USER
volumes           checks the directories, the modes of secrets and the file systems at startup
restarts          restarts a node that stores nothing, once its metadata can be written
cached_keys       keeps the files that a command needs to connect in the kernel's cache
smart             reads SMART for the node's disks
undervoltage      notices a Raspberry Pi's low supply voltage
doctor            checks and repairs the files of a stopped node
discovery         peer discovery through Consul or Kubernetes
otlp              exports spans to an OpenTelemetry collector
"""
