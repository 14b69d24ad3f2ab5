"""Network I/O between nodes, using the protocols defined in `core/wire`. It knows nothing of
tables, blocks or objects.

    rpc     encrypted links and the calls that run over them
    mesh    links to all peers: membership, gossip, relaying and joining
    lan     mDNS and router port mapping on the local network

`programs` runs the external clients, such as upnpc.
"""
