"""The handlers of the S3 operations, which `dispatch` calls for authorized requests.

get           GetObject, HeadObject, GetObjectAttributes
put           PutObject, DeleteObject, DeleteObjects
post          PostObject
copy          CopyObject, UploadPartCopy
multipart     multipart uploads
listing       ListObjects, ListObjectsV2, ListObjectVersions
tagging       object and bucket tags
buckets       bucket creation, deletion, listing and versioning
cors          CORS configuration, preflight requests and response headers
encryption    a bucket's default encryption
lifecycle     lifecycle configuration and the expiration header
notification  rules for event notifications
access/       bucket policies, public access blocks and ACLs
website       website configuration
object_lock   Object Lock: configuration, retention and legal holds
unconfigured  GET operations for unsupported settings
"""
