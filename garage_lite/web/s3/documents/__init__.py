"""Reads and writes S3's documents, for the handlers, the Admin API and import. No I/O.

table         the S3 form of each bucket setting, and the readers of the short ones
cors          CORS rules
encryption    a bucket's default encryption
lifecycle     lifecycle rules
listing       ETags and continuation tokens
notification  notification rules
object_lock   a bucket's Object Lock configuration
website       the website configuration
"""
