"""The full mesh of links between the nodes of a cluster, which implements the `Peers` port. It
knows nothing of the layout or of stored data.

    mesh             `Mesh`: builds, starts and stops the components below, and sends calls
    local_node       this node's settings, addresses and published facts
    connector        dials the known nodes, directly or through a relay
    hello_exchange   the hello on a new link, with the admission and duplicate-id checks
    link             one link to a peer, with its heartbeat
    link_table       established links by node, and the status of each peer
    gossip           exchange of peer addresses and membership
    admission        persistent membership and invitations
    authorization    the endpoints that an incoming link may call
    join_server      the inviting side of a join
    join_client      the joining side of a join
    relay            links through a third node
    peer_warnings    rate-limited warnings and alarms
    clock_monitor    comparison of this node's clock with its peers' clocks
    dial_back        reachability test in which peers dial this node
"""
