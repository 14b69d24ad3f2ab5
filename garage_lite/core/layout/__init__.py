"""The cluster layout, which is the versioned assignment of partitions to nodes. This package does
no I/O and must not know connections or which nodes are up.

    roles        node roles, parameters and staged changes
    version      one immutable layout version
    assign       the optimal assignment of partitions to nodes
    flow         minimum-cost maximum flow, used by assign
    history      active and retired versions, as a CRDT
    trackers     each node's progress through a layout change
    handover     which nodes must hand rows over before a version retires
    membership   the states of a node in a cluster, and the way out of each
    groups       nodes that have come to follow different layouts
    election     Paxos state for choosing each version
    lookup       replicas and quorum sizes for reads and writes
    zones        recognizes different spellings of one zone name
    durability   which failures a version survives
    links        which nodes depend on a relay
    lost_nodes   whether every file is safe without the nodes that are offline
    takeover     a single node's layout under a new node id
    statistics   capacity and data movement of a computed version
"""
