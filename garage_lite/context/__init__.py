"""The context of a running node, which the services, the Admin API and the console work with.

This package must not know HTTP or the Admin API. server/admin_context.py builds the context.

    node          NodeContext: the store, the node and its cluster
    services      NodeServices: a typed field for each part that is connected later
    facts         the properties of a node that do not change while it runs
    last_results  the last results of measurements that wait for a disk
"""
