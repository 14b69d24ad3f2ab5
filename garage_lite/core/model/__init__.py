"""The data model: row keys, row formats and their merge rules, and bucket configuration documents.
This package does no I/O and must not know HTTP, XML or where rows are replicated.

    rowkeys        the key of every row, by table
    objects        object versions, and which of them are live
    file_dates     the date that a file had before its upload
    file_paths     the path that a key gets in an export or a zip archive
    ordering       the sort orders and the name search of the file browser
    system_files   the hidden and temporary files of programs
    mass_changes   when many deleted or replaced files raise an alert
    changes/       the counts of such files, and whose are counted
    authors        who wrote a version
    former_names   the names that a renamed version has had
    confirmation   which writes came after the confirmation of a job
    thumbnail_images  the images that are accepted as thumbnails
    block_lists    block-list pages, part lists, pending data and block references
    uploads        multipart uploads and their parts
    buckets        buckets, aliases and the phases of bucket deletion
    guests         the buckets that store the backups of friends
    counters       usage counters of a bucket
    quotas         what counts against a bucket's quotas
    access_keys    S3 access keys
    accounts       the accounts of people
    moving_grants  an account's list of the grants that a node is moving
    admin_tokens   Admin API tokens
    settings       cluster-wide settings
    k2v            K2V items, causality tokens and seen markers
    tags           object and bucket tags
    cors           CORS rules
    compatibility  the switches for the behavior of MinIO and Garage
    lifecycle      lifecycle rules and expiry times
    trusted_days   up to which day lifecycle rules apply after a jump of the clock
    policy         the stored form of a bucket policy
    access/        bucket policies, public access blocks and ACLs
    website        website configuration and request routing
    host_names     which bucket a host name belongs to
    freshness      how long a website may serve an object from a cache
    setting_json   the JSON forms of website, CORS, lifecycle and notification settings
    notifications/ rules and queued events of event notifications
    object_lock/   retention, legal holds and a bucket's lock configuration
    vault          the lock that a vault adds to every version, and the maximum retention
"""
