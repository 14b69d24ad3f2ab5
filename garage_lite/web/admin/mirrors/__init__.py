"""Admin operations on this node's mirrors.

operations  the entry points, which load `handlers` on first use
handlers    parses the requests and formats the responses
"""
