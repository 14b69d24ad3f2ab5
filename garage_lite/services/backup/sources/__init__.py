"""What a backup reads from: a stopped node, a running one, or a cluster.

source        what a backup reads from; a single node's snapshot or stopped files
snapshot      takes and removes a running node's snapshot
cluster       a cluster as a source
running       makes a running node a source, and keeps the blocks that a run has yet to read
settings      collects a node's key, configuration and secrets
cluster_keys  collects and restores the cluster keys of SSE-S3
mounts        remembers each folder's disk, and each destination's last root
"""
