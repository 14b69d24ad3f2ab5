"""The kinds of destination. Each implements `repository.backend.Backend`.

folder   a folder on a disk that may be unplugged at any moment
s3       a prefix in a bucket of an S3 server
pacing   applies a bandwidth limit to any backend
lease    the lock of a destination that has no file locks
"""
