"""Tests the requests that Mastodon makes with the AWS SDK for Ruby."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clients.conftest import Run, Site, content
from tests.clients.pages import ours, shown
from tests.support.requirements import require_programs

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

SCRIPT = Path(__file__).parent / "scripts" / "mastodon.rb"


def test_mastodon(run: Run, site: Site, s3, bucket: str, tmp_path: Path) -> None:
    require_programs("ruby")
    acls_on = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
    s3.put_bucket_ownership_controls(Bucket=bucket, OwnershipControls=acls_on)
    media = tmp_path / "media"
    media.write_bytes(content(11 * 2**20 + 3))
    lines = ours(shown("mastodon", "ini"), site, {"mastodon-media": bucket}).splitlines()
    run("ruby", SCRIPT, media, **dict(line.split("=", 1) for line in lines))
