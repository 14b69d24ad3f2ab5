"""Tests the requests that Mastodon makes with the AWS SDK for Ruby."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clients.browser import WebNode
from tests.clients.conftest import Run, Site, content
from tests.clients.servers import follow_page, snippet
from tests.support.requirements import require_programs

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

SCRIPT = Path(__file__).parent / "scripts" / "mastodon.rb"


@pytest.fixture(name="node")
def web_node(tmp_path_factory: pytest.TempPathFactory):
    with WebNode(tmp_path_factory.mktemp("node")).running() as node:
        yield node


@pytest.fixture
def site(node) -> Site:
    return follow_page(node, "mastodon")


def test_mastodon(run: Run, node, site: Site, tmp_path: Path) -> None:
    require_programs("ruby")
    media = tmp_path / "media"
    media.write_bytes(content(11 * 2**20 + 3))
    lines = snippet("mastodon", site, "mastodon-media", node.origin("mastodon-media")).splitlines()
    run("ruby", SCRIPT, media, **dict(line.split("=", 1) for line in lines))
