"""The periodic health check, and its alerts. core/health decides what counts as a problem.

monitor     the check, which records events and sends alerts
operations  the alert settings and their admin operations
outbox      the queue and retry schedule of an alert channel
webhook     alert channels, and delivery to a webhook
mail        delivery by email
"""
