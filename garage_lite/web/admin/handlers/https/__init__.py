"""Operations on this node's domain and certificates.

settings  the settings, the status and renewal on request
"""
