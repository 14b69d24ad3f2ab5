"""Connections to other servers over HTTP and TLS. It must not know what they are used for.

settings  the proxy and the private certificate authority of this process
trust     the TLS contexts that verify servers
client    makes every HTTP session, and has the timeouts
failures  turns a failed connection into a sentence
"""
