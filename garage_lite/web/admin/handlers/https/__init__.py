"""Operations on this node's domain and certificates.

settings   the settings, the status and renewal on request
check      the test of a domain, and port forwarding on the router
addresses  the public addresses, and the address of the owner's own proxy
"""
