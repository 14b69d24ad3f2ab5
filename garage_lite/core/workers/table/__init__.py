"""Background workers that keep the metadata tables consistent and collect their garbage.

anti_entropy       reconciles rows with the other replicas
tombstone_gc       drops tombstones that are no longer needed
cascade            deletes the data of deleted versions, parts and uploads
early_cascade      does that without the usual delay if a node is short of space
abandoned_writes   cleans up after crashed writers
paxos_recovery     finishes undecided Paxos rounds and drops old Paxos state
dead_nodes         lets a layout change go on without nodes that are down
repair             finds orphaned rows and inconsistent aliases
"""
