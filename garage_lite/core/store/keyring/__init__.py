"""The cluster keys, which wrap the per-object keys of SSE-S3.

keys        key ids, and the wrapping and unwrapping of object keys
key_file    the file in which a node keeps its cluster keys
records     what the catalog records about each key; never the key itself
doctor      rebuilds lost records on a stopped node
service     creates and rotates keys, and exchanges them with the peers
"""
