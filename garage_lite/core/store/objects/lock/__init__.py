"""Enforcement of Object Lock on stored versions.

changes   retention, legal holds, and removals that honor them
vault     the lock that a vault derives for a version
"""
