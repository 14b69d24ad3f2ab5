"""Blocks in pack files. It knows nothing of references, peers or clients.

store        `PackedBlocks`: the block store of a node
writes       appending blocks whose index rows the caller commits with its own rows
batches      storing the blocks of a restore or a repair in batches
appender     the open packs, and the queue in which waiting writers share one sync
index        reading and changing the index in the metadata store
blocking_io  blocking operations on pack files, except for appending
lookup       whether indexed records are on disk, without blocking the event loop
scan         reading the records of a pack without the index
rescan       bringing the index up to date with the packs, after a crash or a restore
compaction   reclaiming the space of deleted records, and merging small packs
move         moving whole packs to other data directories
pins         which copy of a moved pack is in use
stale        removing or using the old files of moved packs
stopped      finding records on the disks of a stopped node, with or without the index
read_only    reading the blocks of a stopped node, for exports and backups
doctor       the offline check of packs and index, and the rows that rebuild the index

The formats are in `core/block/pack_format.py` and `core/block/pack_index.py`.
"""
