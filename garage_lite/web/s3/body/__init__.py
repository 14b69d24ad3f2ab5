"""Decoding and verification of request bodies. The package must not know what the content is for.

stream            the request body as the store reads it
aws_chunked       decoder for the aws-chunked encoding
chunk_signatures  verification of its chunk signatures
integrity         the declared length, encoding and digests
form_data         streaming multipart/form-data parser
"""
