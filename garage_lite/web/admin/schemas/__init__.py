"""The schemas of the Admin API's requests and responses, for its OpenAPI document.

all        all schemas combined
notation   compact notation for JSON Schema
buckets    admin tokens, access keys and buckets
cluster    the cluster and its layout
nodes      per-node operations
health     events, alerts and recovery
"""
