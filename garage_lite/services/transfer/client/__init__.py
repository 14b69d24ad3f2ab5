"""A streaming client for other S3 servers. It knows nothing of this cluster's data.

s3          the operations: listings, objects, multipart uploads and bucket settings
connection  sends signed requests, finds the region, and retries
endpoint    a server's address and credentials, and the region and URL of a request
providers   the storage providers that are known by their hosts, and how they differ
bodies      streamed request and response bodies
documents   parses the XML of responses
errors      the errors, by cause
backoff     the pauses between attempts
"""
