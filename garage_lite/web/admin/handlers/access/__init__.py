"""Operations on access control.

settings  a bucket's policy, public access block and object ACLs
"""
