"""Writes a bucket as ordinary files with a manifest, for the `export` command.

exporter    copies objects from a source to a folder, several at a time
source      what a source provides, and which of its versions are exported
online      the source that calls a running node
operations  the calls that a running node serves for that source
offline     the source that reads the disks of a stopped node
folder      the export folder: its journal, and resuming an earlier run
tree        file operations that never leave the folder or replace a foreign file
manifest    the records of the manifest
"""
