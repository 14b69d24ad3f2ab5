"""Commands that copy buckets between this cluster and other S3 servers.

imports  `import` and `import-status`
mirror   the `mirror` commands
"""
