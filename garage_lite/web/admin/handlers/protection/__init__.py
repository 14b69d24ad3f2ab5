"""Admin API operations that protect a bucket's objects from its own access keys.

object_lock     enabling Object Lock and setting the default and the maximum retention
presets         the vault, and access keys that are limited to a prefix
"""
