"""Empties a data directory while the node serves: Remove, Replace and `repair rebalance`.

service  `EmptyingJobs`: starts, cancels and resumes the jobs
record   what is stored and reported about a job
job      the stages of one job, and waiting for what is in its way
copying  copies the directory's blocks, its bad areas last
healing  waits until peers or backups have replaced what could not be copied
balance  `repair rebalance`
"""
