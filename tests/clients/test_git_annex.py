"""Tests git-annex. It omits the port from its signature, so the node is also exposed on port 80."""

from __future__ import annotations

import os
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.clients.conftest import content
from tests.clients.pages import ours, shown
from tests.clients.places import forwarded, node, place, shell
from tests.clients.programs import application
from tests.support.process import CLIENT_PATH
from tests.support.requirements import require_programs, require_root

__all__ = ["node", "place", "shell"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

MIB = 2**20


@pytest.fixture
def port_80(place):
    """Provide a loopback address whose port 80 is forwarded to the node's S3 port."""
    require_root("open port 80")
    address = f"127.80.{os.getpid() // 256 % 256}.{os.getpid() % 256}"
    with forwarded((address, 80), urlsplit(place.site.endpoint).port):
        yield address


def test_git_annex(shell, place, port_80, tmp_path):
    require_programs("git")
    path = f"{Path(application('git-annex')).parent}:{CLIENT_PATH}"
    (repository := tmp_path / "repository").mkdir()

    def run(script):
        shell(f"cd repository\n{script}", PATH=path)

    made = {"one": content(35 * MIB, 1), "ü two": content(10, 2)}
    for name, body in made.items():
        (repository / name).write_bytes(body)
    (tmp_path / "home" / ".gitconfig").write_text("[user]\nname = a\nemail = a@example.org\n")
    run("git init -q; git annex init -q a; git annex add -q .; git commit -q -m a")
    run(f"git config annex.security.allowed-ip-addresses {port_80}")
    folder = f' fileprefix="{place.prefix}annex/"' if place.prefix else ""
    places = {
        "bucket=annex": f"bucket={place.bucket}{folder}",
        "host=s3.example.org port=443 protocol=https": f"host={port_80} port=80 protocol=http",
    }
    lines = ours(shown("git-annex", "sh"), place.site, places)
    run(lines)
    run("\n".join(line for line in lines.splitlines() if "initremote" not in line))
    run("git annex drop; git annex get")
    assert {name: (repository / name).read_bytes() for name in made} == made
    assert len(place.files()) >= 4, "in chunks"
    run("git annex drop --from garage --force")
    assert [Path(name).name for name in place.files()] == ["annex-uuid"]
