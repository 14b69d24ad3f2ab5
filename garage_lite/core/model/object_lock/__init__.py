"""Object Lock, as documents and pure rules.

configuration   a bucket's lock and its default retention
retention       a version's retention and legal hold, and what they forbid
running_time    how long a node has run since a moment, whatever its clock did
"""
