"""Browses, exports and restores single files of a backup.

export_source  one bucket of a generation, as a source of objects
browsing       lists the buckets, folders and objects of a generation
chosen         the versions that come back from several generations, as a source of objects
past           chooses those of a time between two generations
undo           chooses those that one author has deleted or overwritten
request        the options of a restore, and their checks
restore        the job that copies objects into the running node
writing        compares and writes one version for that job
job            keeps that job going through pauses, outages and restarts
"""
