"""Copies buckets of this cluster to other S3 servers on a schedule.

operations   the admin operations
service      the mirrors of a node: their files, changes and tasks
record       a mirror's settings and history, its schedule, and when it is behind
source       reads a bucket of this cluster
destination  compares and writes objects on the other server
review       checks the names of the copies after a run, and propagates deletions
names        the names under which a server may store a key
uploads      aborts the multipart uploads that a run left unfinished
bandwidth    the limits on the send rate
"""
