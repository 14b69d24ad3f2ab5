"""How commands and the console reach the backup service.

operations        status, schedules, runs and checks
file_operations   browsing and file restores
space_operations  the space that a backup needs, and the buckets that it leaves out
conditions        the health conditions of the scheduled backups
remote            the RPC by which a command uses a running node as its source
"""
