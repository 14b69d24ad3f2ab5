"""Compares a source with a destination and copies the differences. It knows neither S3 nor the
store.

    headers     fits headers into a destination's limit
    interfaces  sources, destinations and their errors
    merge       pairs the keys of two listings
    report      counts, failures and the estimate of the time left
    retry       repeats a step with exponential backoff
    run         copies one bucket
"""
