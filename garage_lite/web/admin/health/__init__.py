"""Health monitoring of a running node, and the Admin API operations for events, alerts and
recovery. The rules that decide what counts as a problem are in core/health.

    monitor         periodic check that records events and sends alerts
    probes          collects the node's current state
    event_log       stores events in the cluster settings
    reports         each node's own report, and the cluster's state derived from them
    events          operations that report health, events and current problems
    alerts          alert settings and their operations
    messages        events as translated text
    outbox          the queue and retry schedule of an alert channel
    webhook         alert channels, and delivery to a webhook
    mail            delivery by email
    recovery_kits   creation and status of recovery kits
    cluster_keys    status, rotation and import of the cluster keys
    network         reachability test and router port mapping
"""
