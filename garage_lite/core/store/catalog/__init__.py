"""Reads and writes of the catalog, the tables that every node stores: buckets, aliases, access
keys, accounts, admin tokens and settings.

    cache             in-memory copy of the catalog
    key_index         the buckets that concern each access key, for lists of keys
    transactions      optimistic read-modify-write, with Paxos for global aliases
    bucket_rows       rows for bucket aliases and permissions
    account_rows      rows for accounts and the buckets that they create
    bucket_deletion   fencing of writes while a bucket is deleted
    versioning        changes of a bucket's versioning state
    alias_check       inconsistencies between alias, key and bucket rows
    names             naming rules for buckets and access keys
"""
