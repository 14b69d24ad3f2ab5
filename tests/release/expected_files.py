"""What the files of one bucket must be, and a check of a node's answers against that."""

import hashlib
from collections.abc import Mapping

from tests.release.answers import parse_xml
from tests.support.sigv4 import Client

BUCKET = "files"

ExpectedFiles = Mapping[str, set[str | None]]
"""For each name, the SHA-256 of its content, or None if it was deleted. A name has both its old
and its new state if a write to it was not acknowledged."""


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def is_served(client: Client, expected: ExpectedFiles) -> bool:
    """List the bucket and read every file, even the deleted ones.

    Return False if a request was refused with 503. Raises AssertionError if any answer was wrong.
    """
    wrong, listing = [], client.call("GET", BUCKET)
    assert listing.status in (200, 503), listing
    statuses = {listing.status}
    if listing.status == 200:
        (result,) = parse_xml(listing.body)["ListBucketResult"]
        assert result["IsTruncated"] == ["false"]
        listed = {each["Key"][0] for each in result.get("Contents", ())}
        possible = {name for name, states in expected.items() if states != {None}}
        certain = {name for name, states in expected.items() if None not in states}
        wrong += [f"{name} is listed" for name in sorted(listed - possible)]
        wrong += [f"{name} is not listed" for name in sorted(certain - listed)]
    for name, states in expected.items():
        reply = client.call("GET", BUCKET, name)
        assert reply.status in (200, 404, 503), (name, reply)
        statuses.add(reply.status)
        found = sha256(reply.body) if reply.status == 200 else None
        if reply.status != 503 and found not in states:
            wrong.append(f"{name} is {found} instead of {states}")
    assert not wrong, (client.signer.host, wrong)
    return 503 not in statuses
