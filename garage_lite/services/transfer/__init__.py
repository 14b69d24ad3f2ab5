"""Copies buckets between this cluster and other S3 servers.

Nothing here is loaded until a node runs a transfer.

    engine/     compares a source with a destination and copies the differences
    importing/  imports buckets from another server
    client/     a streaming client for other S3 servers
    mirror/     copies buckets to other S3 servers on a schedule
    takeover/   what an import takes besides objects: bucket settings, and Garage's keys
"""
