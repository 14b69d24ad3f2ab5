"""Messages and state machines with which nodes find and reach each other. The package does no I/O.

dns           DNS message encoding and decoding
mdns          multicast DNS: name claiming, announcements and the neighbour cache
catalogs      requests and responses for Consul and Kubernetes
port_mapping  PCP and NAT-PMP messages
upnp          the output of the UPnP client upnpc
reachability  which addresses are local, and advice derived from dial-back tests
"""
