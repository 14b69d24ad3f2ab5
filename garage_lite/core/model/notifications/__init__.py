"""Event notifications, without I/O.

rules    a bucket's rules, their validation, and the events that they select
events   queued events, the positions of their queues, and S3's event format
"""
