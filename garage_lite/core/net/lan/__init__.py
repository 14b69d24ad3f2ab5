"""Sockets and timers for the local-network protocols whose messages are defined in
`core/wire/discovery`.

    mdns            announces this node and discovers others by multicast DNS
    port_mapping    requests and renews a port mapping by PCP or NAT-PMP
    upnp            the same requests by UPnP, through the program upnpc
    routers         finds the network's router, and tries its protocols in turn
"""
