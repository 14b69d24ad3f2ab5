"""Replicates blocks across the cluster: quorum writes, hedged reads and handoff to new owners. This
package must not know which objects the blocks belong to.

    coordinator        entry point for storing, reading and referencing blocks
    local              the references, file and leases of a block on this node
    staging            blocks that a node has written before it commits their rows
    local_batches      stores the blocks of a single node's concurrent requests together
    replica_batches    the blocks that a replica has staged, and commits together
    batch_commit       has the replicas commit their staged blocks, and counts the quorums
    service            RPC handlers that serve this node's blocks to peers
    sender             sends blocks and references to write quorums
    forwarder          sends a block to one distant replica, and has the others fetch it there
    backlog            the blocks that this node fetches in that way
    shared_sender      sends several objects of one block in one message to each replica
    shared_service     stores the blocks and rows of such a message together
    fetcher            hedged reads from peers, and transfer cost estimates
    bulk               serves many blocks to a peer in the order of the packs
    backups            reads blocks from the scheduled backups of any node
    handoff            hands off blocks to their new owners
    flow_control       send windows, stragglers and memory limits
    pipelined_commit   sends an upload's final write without waiting for block acknowledgements
    read_leases        leases that protect data during long reads
"""
