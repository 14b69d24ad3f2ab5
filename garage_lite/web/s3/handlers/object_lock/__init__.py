"""Object Lock in the S3 API.

operations   the bucket's configuration, and the retention and legal hold of a version
"""
