"""Garage's K2V API, a key-value store with causality tokens. It shares access keys, buckets and
permissions with S3.

    service     the service behind the K2V listener
    operations  routing table and required permissions
    context     the handlers' dependencies and settings
    errors      JSON error responses
    fields      parsing and formatting of JSON and query parameters
    items       ReadItem, PollItem, InsertItem, DeleteItem
    batches     InsertBatch, ReadBatch, DeleteBatch, ReadIndex, PollRange
"""
