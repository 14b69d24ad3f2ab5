"""The implementations of the Admin API operations. They receive and return JSON values and must not
know how a request arrived.

    cluster           cluster status and health
    statistics        stored totals and free space
    layout            staging, previewing and applying layouts
    durability        what a layout survives, and warnings about its zone names
    peers             connecting, inviting, admitting and removing nodes
    network           reachability test and router port mapping
    addresses         the public addresses, and the address of the owner's own proxy
    node              node information, snapshots and repairs
    workers           background workers and their variables
    blocks            resync errors, block references and purging
    disks             a node's disks, and acknowledging that one is failing
    disk_jobs         the jobs that empty a data disk
    health            health, past events and current problems
    health_reports    each node's own report, and the cluster's state derived from them
    health_probes     collects the node's current state for core/health
    redundancy        how many copies a replica set has, and whether it can be read and written
    event_log         stores events in the cluster settings
    event_messages    events as translated text
    mass_changes      the condition of many deleted or replaced files
    full_quotas       the condition of a quota that has refused an upload
    old_data          the condition of an appliance that keeps an earlier node's data
    old_nodes         the condition of a node that is refused for its version
    placeholders      the conditions of secrets that are placeholders
    losses            listing and accepting losses
    lost_nodes        going on without the nodes that are offline
    membership        a removed node's state, and its owner's choices
    former_nodes      the nodes that were switched off before they had handed over their blocks
    recovery_kits     creation and status of recovery kits
    cluster_keys      status, rotation and import of the cluster keys
    buckets           buckets, aliases and permissions
    bucket_config     CORS, lifecycle and website configuration as JSON
    bucket_access     a bucket's policy, public access block and object ACLs
    bucket_encryption default encryption of buckets
    bucket_restore    restoring a bucket to an earlier time, and purging later writes
    object_lock       a bucket's Object Lock and maximum retention
    presets           vaults, and keys that are limited to a prefix
    versioning        versioning, the space of old versions, and emptying a bucket
    old_uploads       counting and aborting the uploads that clients have abandoned
    objects           inspection of one object
    access_keys       S3 access keys
    key_uses          the last use of an access key
    accounts          the accounts of people
    tokens            admin tokens
"""
