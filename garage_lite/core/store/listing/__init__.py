"""ListObjects and ListObjectVersions.

service     scans and seeks rows until a page is full
pages       builds a page from sorted rows
key_range   row key ranges, markers and common prefixes
"""
