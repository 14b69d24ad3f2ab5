"""Authentication, request checks and auditing for the console. This package must not depend on an
HTTP library.

    account         the node's own administrator, and all sessions, on disk
    second_factor   one-time passwords and recovery codes
    sessions        login sessions and their expiry
    setup_code      the code that claims a new node
    rate_limit      limit on password and setup code attempts
    origin_check    Host and Origin checks against DNS rebinding and CSRF
    audit           log of changes made through the console
"""
