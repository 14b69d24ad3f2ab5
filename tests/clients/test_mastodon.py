"""Tests the requests that Mastodon makes with the AWS SDK for Ruby."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.clients.browser import WebNode
from tests.clients.conftest import Run, Site, content
from tests.clients.pages import shown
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


def test_moving_a_server_publishes_only_what_was_public(run, node, site, tmp_path):
    """Mastodon hides the media of a suspended account with the mode 600."""
    require_programs("rclone")
    files = {
        "media_attachments/files/1/cat.jpg": (0o644, 200),
        "media_attachments/files/2/suspended.jpg": (0o600, 403),
        "backups/dumps/1/archive.zip": (0o644, 403),
        "imports/data/1/follows.csv": (0o644, 403),
    }
    for name, (mode, _) in files.items():
        (path := tmp_path / "system" / name).parent.mkdir(parents=True)
        path.write_text(name)
        path.chmod(mode)
    (config := tmp_path / "rclone.conf").write_text(snippet("rclone", site, "mastodon-media"))
    script = f"cd {tmp_path}/system\n{shown('mastodon', 'sh', 1) * 2}"
    run("sh", "-ec", f"{script}rclone check . garage:mastodon-media", RCLONE_CONFIG=str(config))
    host = node.origin("mastodon-media").partition("//")[2]
    for name, (_, status) in files.items():
        with closing(HTTPConnection("127.0.0.1", int(host.partition(":")[2]))) as website:
            website.request("GET", f"/{name}", headers={"Host": host})
            assert website.getresponse().status == status, name
