"""The storage operations behind the S3, K2V and Admin APIs, built on the table and block
coordinators. This package knows nothing of HTTP, and callers authorize requests first, except
those of the file service.

    buckets         create and delete buckets; aliases, permissions and configuration
    bucket_settings the table of a bucket's settings
    bucket_config   validate and change those settings
    host_names      the host names of all nodes, and the website that serves one
    access_keys     create, import, update and delete access keys
    accounts        create, change, invite and delete accounts
    admin_tokens    create, verify, update and delete admin tokens
    password_hash   Argon2id hashing within the memory budget
    settings        cluster-wide settings
    share_links     tokens with which anyone can download or upload files
    link_usage      what upload links have received
    notifications   this node's durable queues of event notifications
    mass_changes    the alerts about deleted and replaced files, and how they end
    change_records  the shared counts of such files
    copy            CopyObject and UploadPartCopy
    own_copy        read-only views of this node's own rows and blocks
    purge_plan      which writes a purge removes
    timeline        when each version was lost, and by whom
    restore_checks  whether a bucket's versions reach back to a time
    undo_plan       what an Undo of one author's changes brings back
    restore_plan    what a restore to an earlier time does to each key
    catalog/        cache and transactions for the tables that every node stores
    files/          the file service, which acts for a principal
    objects/        put, read and delete object versions
    keyring/        the cluster keys of SSE-S3
    listing/        ListObjects and ListObjectVersions
    versions/       deleted objects, restoring one version, and emptying a bucket
    multipart/      multipart uploads
    k2v/            the K2V key-value store
"""
