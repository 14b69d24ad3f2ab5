"""Admin API operations on the versions of a bucket.

operations  the versioning switch, the space of old versions, and emptying a bucket
cursors     the text form of a position in a listing of versions
"""
