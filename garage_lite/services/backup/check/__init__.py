"""Checks a backup, and prepares the repair of what is damaged.

verify    checks a backup, in full or its next part
walk      reads its files in turn, and keeps the position
verdicts  remembers what each generation lacks
suspects  reads the files that are said to be damaged
repair    prepares a run to replace them
"""
