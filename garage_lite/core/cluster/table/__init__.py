"""Replicated tables over the network: the coordinator, the replica service and compare-and-set by
Paxos. The pure rules are in core/table and core/paxos.py.

    coordinator      the protocol `Tables`, and the choice between its implementations
    single_node      implements it on a single node
    quorum_tables    implements it in a cluster
    batching         runs the small operations that begin together as one
    version_changes  the functions of a compare-and-set on the versions of a key
    quorum_io        quorum reads and writes, with read repair
    service          the replica side: applies writes and serves reads
    messages         parses and validates row messages from peers
    scan             iterators for range scans, and the reads of a listing
    prefetch         rows fetched along with an object's versions
    settings_lease   the lease under which the catalog is read locally
    usage            asks a bucket's replicas what counts against its quotas
    index_queries    asks a bucket's replicas for answers from their file indexes
    node_state       small durable values that are local to this node
    paxos_acceptor   handles prepare, accept and learn
    paxos_proposer   sends the phases of one operation to the acceptors
    paxos_registers  runs compare-and-set operations, with queueing and backoff
"""
