"""The stored form of a bucket policy. The package `access` compiles and evaluates its text."""

from __future__ import annotations

from typing import Final, NotRequired, TypedDict

EVERYTHING: Final = "*"
PUBLIC_READ: Final = "public-read"
"""The canned ACL that lets anyone list a bucket, or read an object."""


class PolicyDocument(TypedDict):
    """A policy, as stored in the bucket's row. Further fields of a stored one are ignored."""

    text: str
    """The policy as its owner wrote it."""
    keys: NotRequired[list[str]]
    """The access keys that Allow statements name. Versions up to 0.6.0 left this out of a policy
    that only lets everyone read or list."""
    variables: NotRequired[bool]
    """Only present if the policy depends on the requester's name."""
