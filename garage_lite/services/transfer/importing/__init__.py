"""Imports buckets of another S3 server, a folder, a disk or set-aside rows into this cluster.

context           the parts of a node that imports use
destination       a bucket of this cluster as the destination of the engine
differences       names the properties of an object that the import has changed
file_destination  the destination for files, which have no ETags
folder_job        runs the import of a folder or a disk
folder_source     a folder as the source of the engine
job               runs one import, bucket by bucket
journal           the full list of what an import left out or changed
operations        the admin operations
outage            waits while the source is down
plan              decides which versions of a key to copy
probe             checks the source before an import starts
record            the settings and the saved state of an import
replacing         decides whether an import may replace what has a name here
service           starts, lists, cancels and resumes this node's imports
set_aside_job     runs the import of the files that only a node's set-aside rows have
source            a bucket of another server as the source of the engine
stored_bucket     a bucket in set-aside rows as the source of the engine
writer            stores one version with the source's time, ETag and parts
"""
