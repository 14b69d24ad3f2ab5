"""The implementations of the Admin API operations. They receive and return JSON values and must not
know how a request arrived.

    cluster         cluster status and health
    statistics      stored totals and free space
    layout          staging, previewing and applying layouts
    peers           connecting, inviting, admitting and removing nodes
    node            node information, snapshots and repairs
    backups         the schedule and the state of backups
    workers         background workers and their variables
    durability      what a layout survives, and warnings about its zone names
    access/         a bucket's policy, public access block and object ACLs
    blocks          resync errors, block references and purging
    objects         inspection of one object
    buckets         buckets, aliases and permissions
    bucket_config   CORS, lifecycle and website configuration as JSON
    protection/     Object Lock, vaults and keys that are limited to a prefix
    versions/       versioning, the space of old versions, and emptying a bucket
    encryption      default encryption of buckets
    https/          the domain and its certificates
    access_keys     S3 access keys
    tokens          admin tokens
"""
