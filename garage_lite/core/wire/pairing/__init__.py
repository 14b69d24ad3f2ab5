"""Formats and cryptography for adding a node to a cluster and for restoring one. This package does
no I/O.

    invitation      the text that a new node is given
    protocol        pairing of a new appliance using a short code
    spake2          the SPAKE2 password-authenticated key exchange
    wordlist        secrets and fingerprints as pronounceable words
    recovery_kit    a node's identity in an encrypted file
"""
