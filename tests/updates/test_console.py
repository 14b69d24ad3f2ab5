"""Tests installing a new version on a running node through its console."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.browser import PASSWORD
from tests.e2e.client import Client
from tests.support.waiting import until
from tests.updates.programs import NEW, OLD, Box, make_program, make_update

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def box(tmp_path: Path) -> Iterator[Box]:
    found = Box(tmp_path)
    found.install(make_program(tmp_path / "old", OLD))
    with found.running(lay_out=False):
        found.claim()
        yield found


def awaited(client: Client, version: str) -> Any:
    """Wait until `version` is running, and return the console's update status."""

    def status() -> Any:
        try:
            told = client.ask("GET", "/api/update")
        except OSError:
            return None  # the node is restarting
        return told.get("version") == version and told

    return until(status, pause=0.2)


@pytest.mark.tier("slow")
def test_it_takes_a_signed_file_and_the_password(box: Box, tmp_path: Path) -> None:
    client = Client(box)
    assert client.ask("GET", "/api/update") == {
        "form": "one_file",
        "version": OLD,
        "takesUpdates": True,
        "goesBack": True,
        "ready": None,
        "failed": None,
    }
    good = make_update(make_program(tmp_path / "new", NEW), NEW).read_bytes()
    for bad, told in (
        (good[:-1], "is incomplete"),
        (good[:-1] + b"#", "does not match its signature"),
        (good.replace(b"2026", b"2027"), "signature is not valid"),
        (b"", "not a Garage Lite update"),
    ):
        answer = client.call("PUT", "/api/update", bad)
        assert answer.status == 400 and told in answer.json["message"], answer
    fields = {"version": NEW, "password": PASSWORD}
    assert client.call("POST", "/api/update", b"{}").status == 403
    assert client.call("POST", "/api/update", _json(fields)).status == 400, "nothing was checked"

    taken = client.call("PUT", "/api/update", good)
    assert taken.json == {"version": NEW, "date": "2026-12-31"}
    assert client.call("POST", "/api/update", _json({**fields, "password": "?"})).status == 403
    assert client.ask("GET", "/api/update")["version"] == OLD
    assert client.ask("POST", "/api/update", fields) == {}
    assert awaited(client, NEW)["failed"] is None
    until(lambda: box.version() == NEW, log=box.log_tail)
    assert PASSWORD not in box.log.read_text()


def _json(value: dict[str, str]) -> bytes:

    return json.dumps(value).encode()


def test_an_update_needs_a_login(box: Box) -> None:
    status, text = box.ask("/api/update", {"Host": box.url.removeprefix("http://")})
    assert status == 401 and "LoginNeeded" in text
