"""Tests git-annex. It omits the port from its signature, so the node is also exposed on port 80."""

from __future__ import annotations

import select
import socket
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.clients.conftest import Run, Site, content
from tests.clients.pages import ours, shown
from tests.clients.programs import application
from tests.support.process import CLIENT_PATH
from tests.support.requirements import require_programs, unavailable

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

MIB = 2**20
DOOR = "127.0.0.80"


@pytest.fixture
def port_80(site: Site) -> Iterator[str]:
    """Provide a loopback address whose port 80 is forwarded to the node's S3 port."""
    host, port = site.host.split(":")

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection((host, int(port))) as node:
                other = {self.request: node, node: self.request}
                while True:
                    for source in select.select(list(other), [], [])[0]:
                        got = source.recv(65_536)
                        if not got:
                            return
                        other[source].sendall(got)

    try:
        server = socketserver.ThreadingTCPServer((DOOR, 80), Forwarder)
    except PermissionError:
        unavailable("only root may open port 80")
    server.daemon_threads = True
    with server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield DOOR
        server.shutdown()
        thread.join()


def test_git_annex(
    run: Run, site: Site, s3: Any, bucket: str, port_80: str, tmp_path: Path
) -> None:
    require_programs("git")
    path = f"{Path(application('git-annex')).parent}:{CLIENT_PATH}"
    repository = tmp_path / "repository"
    repository.mkdir()
    made = {"one": content(35 * MIB, 1), "ü two": content(10, 2)}
    for name, body in made.items():
        (repository / name).write_bytes(body)
    (tmp_path / "home" / ".gitconfig").write_text("[user]\nname = a\nemail = a@example.org\n")
    begin = "git init -q && git annex init -q a && git annex add -q . && git commit -q -m a"
    allow = f"git config annex.security.allowed-ip-addresses {port_80}"
    run("sh", "-ec", f"cd {repository} && {begin} && {allow}", PATH=path)
    places = {
        "bucket=annex": f"bucket={bucket}",
        "host=s3.example.org port=443 protocol=https": f"host={port_80} port=80 protocol=http",
    }
    lines = ours(shown("git-annex", "sh"), site, places)
    run("sh", "-ec", f"cd {repository}\n{lines}", PATH=path)
    again = "\n".join(line for line in lines.splitlines() if "initremote" not in line)
    run("sh", "-ec", f"cd {repository}\n{again}", PATH=path)

    def keys() -> list[str]:
        return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]]

    assert {name: (repository / name).read_bytes() for name in made} == made
    assert len(keys()) >= 4, "in chunks"
    drop = ("drop", "--from", "garage", "--force")
    run("git", "-C", repository, "annex", *drop, PATH=path)
    assert [key for key in keys() if key != "annex-uuid"] == []
