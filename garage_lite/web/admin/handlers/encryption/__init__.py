"""The operations that configure server-side encryption.

defaults   the default encryption of one bucket and of new buckets
"""
