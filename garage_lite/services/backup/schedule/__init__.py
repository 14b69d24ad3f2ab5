"""Runs a node's scheduled backups and checks.

scheduled          what the node does at a scheduled destination
destinations       the node's record of its scheduled destinations, and their disks
dispatcher         starts and stops their jobs
priorities         decides which of them are active
runner             the scheduled jobs of one destination
jobs               the work of those jobs
planning           the buckets, space and rotation of a new schedule
rotation           disks that take turns
sizes              estimates the space that a backup needs
passphrase_change  changes the passphrase, through a node or without one
"""
