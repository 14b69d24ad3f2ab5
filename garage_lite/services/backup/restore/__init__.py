"""Restores a whole node, its lost blocks or its cluster keys from a backup.

run          checks a backup and an empty node, and restores the one into the other
destination  decides where a restore puts the node and its settings
filling      writes a generation into the stores of that node
report       names all that a partial restore lacks
healing      reads missing blocks for the repair of a running node
saved_keys   reads the cluster keys from backups, for an import
"""
