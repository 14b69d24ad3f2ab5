"""Reads the blocks that have a file each, as 0.1.0 (data format 1) stored them. No index lists
them, and no new ones are written. `core/block/format.py` describes their names.

store    `BlockFiles`: lookup, reading, deletion and listing, for the block store of a running node
folders  the paths of a block's files, and the listing of a folder
changes  quarantining, removing and counting files; loaded only by a node that has some
stopped  reading the files of a stopped node, for exports and backups
doctor   the offline check of the files

`core/workers/block_files/` moves them into packs.
"""
