"""ListObjects and ListObjectVersions.

service     scans and seeks rows until a page is full
pages       builds a page from sorted rows
listable    the keys that a scan of all subfolders may show to a reader
contents    searches for the contents that a mass change has lost
key_range   row key ranges, markers and common prefixes
"""
