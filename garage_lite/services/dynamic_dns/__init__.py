"""Keeps a dynamic DNS name pointing to this node's network, by the dyndns2 protocol or DuckDNS's.

settings    what the owner enters, and its validation
protocols   the requests, and what the answers mean
record      what the provider has accepted, and when to contact it again
client      the HTTP requests
service     the scheduled job and its file
operations  the admin operations
"""
