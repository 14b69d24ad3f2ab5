"""The S3 operations that configure server-side encryption.

bucket_default   GetBucketEncryption, PutBucketEncryption, DeleteBucketEncryption
"""
