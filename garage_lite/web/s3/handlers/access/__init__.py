"""Handlers and checks for access control.

settings  bucket policy, public access block and ownership controls
acl       canned ACLs of buckets and objects
objects   the access checks that need the stored object
"""
