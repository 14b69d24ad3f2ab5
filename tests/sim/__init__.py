"""A deterministic simulator with virtual time, and disks that lose, tear and reject writes."""
