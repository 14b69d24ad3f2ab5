"""The periodic health check, and its alerts. core/health decides what counts as a problem.

monitor       the check, which records events and queues alerts
operations    the alert settings and their admin operations
service       follows the settings while the node runs
heartbeat     the optional requests to a monitoring service
dispatcher    queues and sends alerts without the node
destinations  the channels, the language and the names that an alert needs
outbox        the queue and retry schedule of an alert channel
state_files   the files in which alerts survive a restart
threads       the threads that send and save
webhook       alert channels, and delivery to a webhook
mail          delivery by email
"""
