"""Encrypted links between two nodes, and RPC over them. It does not interpret the payloads of
calls.

    sockets       listening sockets, TCP keepalive and multicast sockets
    identity      the node's Ed25519 key pair on disk
    transport     `Link`: handshake and encrypted frames on one connection
    listener      accepts incoming links, within limits
    dialer        staggered connection attempts to several addresses
    session       calls, deadlines and streams on one link; RPC server and client
    rate_limit    node-wide limit on the send rate
    peers         the `Peers` port, the endpoint registry and call metrics
"""
