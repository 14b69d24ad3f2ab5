"""Event notifications: their delivery and their admin operations.

sender    posts events to a target over HTTP
targets   operations on targets and on this node's queues
rules     operations on a bucket's rules
"""
