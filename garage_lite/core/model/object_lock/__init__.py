"""Object Lock, as documents and pure rules.

configuration   a bucket's lock and its default retention
retention       a version's retention and legal hold, and what they forbid
"""
