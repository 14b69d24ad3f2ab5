"""The `export` command, which writes a bucket as ordinary files with a manifest.

command     chooses the source, and prints progress and the result
exporter    copies objects from a source to a folder, several at a time
source      what a source provides, and which of its versions are exported
online      the source that calls a running node
offline     the source that reads the disks of a stopped node
folder      the export folder: its journal, and resuming an earlier run
tree        file operations that never leave the folder or replace a foreign file
manifest    the records of the manifest
paths       the pure mapping from keys to paths
"""
