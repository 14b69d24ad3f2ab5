"""The S3 wire format and the types that all handlers share.

operations  routing tables and required permissions
request     the parsed request
signature   the result of a signature check
context     the handlers' dependencies and settings
link_state  rate limits and running transfers of share links
errors      error codes, statuses and XML bodies
unsupported errors for missing operations and MinIO's extensions
headers     stored headers, ranges, conditions and dates
delivery    the status and the bytes of a download, for every front end
thumbnails  the response with a thumbnail
spelling    empty, repeated and differently spelled headers
xml         XML escaping and bounded parsing
config_xml  bucket configuration documents as XML and JSON
tags        tag sets as XML and as a header
responses   XML responses, object URLs, slow responses and object content
"""
