"""Block files in this node's data directories. It knows nothing of references, peers or clients.

files          `BlockFiles`: asynchronous put, get and delete, with a small-block cache
blocking_io    the blocking file operations behind `files`
writes         the interface for storing blocks together with their rows
jobs           running blocking jobs, and translating their errors
directories    opening the data directories, and batched directory syncs
space          the storage limit, and whether the node is short of space
usage          the count of stored bytes for the storage limit
locks          per-block locks, and leases for long reads
doctor         offline check of the data directories
"""
