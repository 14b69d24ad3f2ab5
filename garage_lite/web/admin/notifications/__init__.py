"""Event notifications: the parts that belong to the administrator.

sender    posts events to a target over HTTP
targets   operations on targets and on this node's queues
rules     operations on a bucket's rules
"""
