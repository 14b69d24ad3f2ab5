"""Replication across nodes: the layout, quorum reads and writes of rows and blocks, and
anti-entropy. The package must not know about HTTP or S3 requests.

    quorum_calls  sends a request to several nodes and waits for quorums, with hedged reads
    counters      reads the counters of many buckets in one round trip
    fan_out       sends a request to all replicas and collects their responses
    throttle      rate limit for background traffic
    timestamps    this node's hybrid clock timestamps, kept increasing across restarts
    agreed_time   whether a moment has passed on a majority of the nodes
    metadata_owner  ties the metadata to the node's key
    layout/       this node's copy of the layout, its election and its gossip
    table/        coordinator and replica service for rows, including Paxos
    sync/         anti-entropy, tombstone collection and recovery
    block/        coordinator and replica service for blocks
"""
