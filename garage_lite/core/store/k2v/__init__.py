"""K2V, Garage's store for small values under a partition key and a sort key, with causal contexts
and long polls.

    service         the K2V operations
    writes          dot assignment and replication of writes
    polls           long polls on items and ranges
    subscriptions   change notifications between replicas
    index           partition keys and their counts
    ranges          key ranges, pages and the memory budget for responses
"""
