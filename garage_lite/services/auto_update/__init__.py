"""Installs updates: an uploaded file, or a release that the node finds at the build's address.

updater     the one update that is being received or installed
rules       which release may be installed, and when
client      the HTTP requests
cluster     the other nodes' versions, and whether this one may restart
service     the scheduled jobs
operations  the admin operations and the health conditions, also for a flashed box's system
"""
