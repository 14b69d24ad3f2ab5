"""Authentication and authorization of S3 requests. The package does no I/O.

sigv4           Signature Version 4, in a header or a presigned URL
alternatives    what a client may have signed before a proxy changed its request
mismatch        the error for a wrong signature, with a likely cause
sigv2           Signature Version 2, in a header or a presigned URL
signer          signs outgoing requests and presigned URLs
post_signature  signatures of POST forms
tried_key       names the key of a refused request, for the log
post_policy     policies of POST forms
lock_headers    the Object Lock headers of requests
actions         the rules of every S3 operation
facts           the values of a request that rules and a policy's conditions test
own_folders     what a key that is limited to a folder sees above it
denials         the errors for refused requests
permissions     decides whether a request is allowed
"""
