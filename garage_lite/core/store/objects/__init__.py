"""Object versions and their content, from the request body to the committed version and back.

service         put, head, read and delete
requests        request bodies and conditional headers
lookup          finding the current version, or one by its id
website_cache   recent lookups, from which a cluster node serves websites
content_cache   the content of small versions that were read recently
commit          committing a new version
delete          batched deletion of keys and versions
delete_events   the notification events of deletions
quotas          admits writes to buckets that have a quota
attributes      mutable attributes of a version, such as tags
thumbnails      the thumbnails of versions
lock/           enforcement of Object Lock
one_block       reading a body that may fit one block, and choosing its path
one_block_local the short path of a single node
one_block_cluster  the short path of a cluster
writer          writing a byte stream as blocks
hashing         hashing a batch of blocks on several cores
reader          reading a byte range from blocks
presence        whether a version's rows and blocks are there
checksums       MD5 and S3's additional checksums
sse_c           encryption with customer-provided keys
sse_s3          encryption with keys that the cluster keeps, and a bucket's default
memory_budget   memory limit shared by all request and response bodies
block_users     the objects and uploads that use a block
"""
