"""Moves the blocks that have a file each (`core/disk/block_files/`) into packs.

convert   the worker that converts the files of each data directory in place
emptying  copies the files of a directory that is being emptied to the packs of the others
"""
