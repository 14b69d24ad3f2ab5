"""The work that a node does for its owner besides answering requests.

operations     the table of all admin operations, and `AllServices`, the fields that they use
alerts/        the periodic health check, and alerts by webhook and email
auto_update/   uploaded updates, the daily check for a release, and its installation at night
backup/        backups of a node or a cluster, with history
certificates/  a domain with automatic certificates, for S3 and websites
dynamic_dns/   a DNS name that follows the network's public address
export/        a bucket written as ordinary files, from a running or a stopped node
friends/       the link to a friend's box, and the space for that friend's backup
notifications/ delivery of event notifications, and their targets and rules
provisioning/  users, buckets and policies from MinIO's archive or a file of the owner's
system_update/ the restarts and the state of Debian's updates on a flashed box
transfer/      import from and mirroring to other S3 servers
"""
