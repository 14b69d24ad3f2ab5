"""Commands on the versions of a bucket.

commands  `bucket versioning` and `bucket empty`
"""
