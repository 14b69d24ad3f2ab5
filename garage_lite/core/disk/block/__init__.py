"""The data directories, and blocks in them. It knows nothing of references, peers or clients.

context      the options, threads, counters and cache of the store (`core/disk/pack/store.py`)
blocking_io  reading, verifying and compressing a block
disk_choice  choosing the directory of new blocks, and another one if a write fails
jobs         running blocking jobs, and translating their errors
directories  opening the data directories, also when a missing disk returns
data_format  raising the format of the metadata and of the data directories
survey       examining them at startup, when some may hang
guarded_files  the `Files` that keeps away from a missing or emptied disk
space        the storage limit, and whether the node is short of space
usage        the count of stored bytes for the storage limit
locks        per-block locks, and leases for long reads
stopped      which data directories of a stopped node are missing or emptied
doctor       offline check of the data directories
"""
