"""The kinds of destination. Each implements `repository.backend.Backend`.

folder      a folder on a disk that may be unplugged at any moment
s3          a prefix in a bucket of an S3 server
versioning  has the old versions of an S3 destination expire
pacing      applies a bandwidth limit to any backend
waiting     repeats the reads of a restore through an outage
lease       the lock of a destination that has no file locks
"""
