"""Adds a generation to a backup.

run      one run, which is refused if it can't fit
staging  finds the rows that a generation keeps
changes  finds what has changed since the previous generation
copying  copies the rows and blocks of a source
cleanup  prunes when that is due, and makes room on a full destination
"""
