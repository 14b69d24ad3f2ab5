"""The rules by which a listing skips deleted keys without reading or sending them. Pure.

summary   a replica's response with digests in place of dead rows, and how responses compare
chunks    the cache of key ranges that a replica has already summarized
"""
