"""The handlers of the S3 operations, which `dispatch` calls for authorized requests.

get           GetObject, HeadObject, GetObjectAttributes
put           PutObject, DeleteObject, DeleteObjects
post          PostObject
copy          CopyObject, UploadPartCopy
multipart     multipart uploads
listing       ListObjects, ListObjectsV2, ListObjectVersions
tagging       object tags
buckets       bucket creation, deletion and listing
settings      a bucket's settings
acl           canned ACLs of buckets and objects
object_access the access checks that need the stored object
cors          CORS preflight requests and response headers
expiration    the headers that announce the effect of lifecycle rules
long_keys     keys beyond AWS's limit
object_lock   retention and legal holds
unconfigured  GET operations for unsupported settings
"""
