"""The parts that all Admin API operations share. This package must not depend on an HTTP library.

operation    the declaration of an operation
members      what a declaration lets a member do
context      the node's context with the tokens and the table of operations
fields       ids and timestamps
validation   checks a request against its type
errors       error codes and HTTP statuses
auth         bearer token authorization
"""
