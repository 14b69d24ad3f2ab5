"""Tests joining and pairing over HTTP, between a node and an unconfigured appliance."""

from __future__ import annotations

import http.client
import json
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD
from tests.e2e.conftest import ConsoleNode
from tests.support.waiting import until

JOINED_SECONDS_MAX = 240


class Visitor:
    """A client that is logged in to a node's console."""

    def __init__(self, node: ConsoleNode) -> None:
        self._node, self._cookie = node, node.claim()

    def ask(self, method: str, path: str, body: Any = None, password: str = "") -> tuple[int, Any]:
        connection = http.client.HTTPConnection("127.0.0.1", self._node.admin_port, timeout=200)
        headers = {
            "Content-Type": "application/json",
            "Cookie": f"gl_s={self._cookie}",
            "Host": self._node.url.removeprefix("http://"),
            "Origin": self._node.url,
            "X-Garage-Lite-Password": quote(password),
        }
        with closing(connection):
            connection.request(
                method, path, json.dumps(body) if body is not None else None, headers
            )
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read())


@pytest.fixture(name="node")
def unclaimed_node(tmp_path: Path) -> Iterator[ConsoleNode]:
    directory = tmp_path / "node"
    directory.mkdir()
    with ConsoleNode(directory).running(stop=False) as found:
        yield found


@pytest.fixture
def box(tmp_path: Path) -> Iterator[Appliance]:
    directory = tmp_path / "box"
    directory.mkdir()
    with Appliance(directory).running(lay_out=False, stop=False) as found:
        yield found


def zones(visitor: Visitor) -> list[str]:
    """Return the zones of the nodes that have a role."""
    layout = visitor.ask("GET", "/v2/GetClusterLayout")[1]
    return [role["zone"] for role in layout["roles"]]


@pytest.mark.tier("slow")
@pytest.mark.timeout(600)
def test_a_box_is_taken_in_by_its_code_and_by_no_other(node: ConsoleNode, box: Appliance) -> None:
    visitor, code = Visitor(node), box.setup_code()
    wanted = {
        "host": "127.0.0.1",
        "port": box.console_port,
        "zone": "cellar",
        "offlineReading": True,
    }
    wrong = code[:-1] + ("A" if code[-1] != "A" else "B")
    status, told = visitor.ask("POST", "/api/pairing/adopt", {**wanted, "code": wrong})
    assert status == 400 and "not the code" in told["message"]
    status, told = visitor.ask(
        "POST", "/api/pairing/adopt", {**wanted, "host": "8.8.4.4", "code": code}
    )
    assert status == 400 and "its own network" in told["message"]

    def adopt():
        """Return the reply, or None if the appliance's rate limit refused the attempt."""
        status, told = visitor.ask("POST", "/api/pairing/adopt", {**wanted, "code": code.lower()})
        return None if status == 503 and "Wait two seconds" in told["message"] else (status, told)

    status, told = until(adopt, JOINED_SECONDS_MAX, pause=0.5)
    assert status == 200, told
    # wait until the appliance has applied the layout and gossiped it
    until(lambda: "cellar" in zones(visitor), JOINED_SECONDS_MAX, pause=0.2)
    roles = visitor.ask("GET", "/v2/GetClusterLayout")[1]["roles"]
    assert [told["hostname"]] in [role["tags"] for role in roles]
    assert box.cli("worker", "get", "offline-reading").split()[-1] == "1"
    assert node.cli("worker", "get", "offline-reading").split()[-1] == "0"
    status, told = visitor.ask("POST", "/api/pairing/adopt", {**wanted, "code": code})
    assert status == 503 and "has already been set up" in told["message"]


@pytest.mark.tier("slow")
@pytest.mark.timeout(600)
def test_a_box_on_the_disk_of_another_cluster_is_not_said_to_have_joined(
    node: ConsoleNode, tmp_path: Path
) -> None:
    """The appliance's node would keep running in the other cluster."""
    old, new = Appliance(_made(tmp_path / "old")), Appliance(_made(tmp_path / "new"))
    old.start()
    try:
        old.set_up()
    finally:
        old.stop()
    shutil.copytree(old.storage, new.directory / "state" / "storage")
    with new.running(lay_out=False, stop=False):
        wanted = {"host": "127.0.0.1", "port": new.console_port, "zone": "cellar"}
        asked = {**wanted, "code": new.setup_code()}
        status, told = Visitor(node).ask("POST", "/api/pairing/adopt", asked)
    assert status == 503 and "data of a box of another cluster" in told["message"]


def adopt(visitor, box, zone):
    asked = {"host": "127.0.0.1", "port": box.console_port, "zone": zone, "code": box.setup_code()}
    return visitor.ask("POST", "/api/pairing/adopt", asked)


@pytest.mark.tier("slow")
@pytest.mark.timeout(600)
def test_boxes_join_together_while_a_voter_answers_late(node, box, tmp_path):
    """Both first fail to reach a majority, and then compete for the same layout version."""
    late = [Appliance(_made(tmp_path / name)) for name in ("third", "fourth")]
    visitor = Visitor(node)
    with ThreadPoolExecutor() as threads, ExitStack() as stop:
        for each in late:
            each.start()
            stop.callback(each.kill)
        assert adopt(visitor, box, "cellar")[0] == 200
        until(lambda: "cellar" in zones(visitor), JOINED_SECONDS_MAX, log=box.log_tail)

        box.process.send_signal(signal.SIGSTOP)
        replies = [threads.submit(adopt, visitor, each, "attic") for each in late]
        for each, reply in zip(late, replies, strict=True):
            until(
                lambda e=each, r=reply: r.done() or "tried again" in e.log.read_text(),
                JOINED_SECONDS_MAX,
                log=each.log_tail,
            )
        box.process.send_signal(signal.SIGCONT)

        results = [reply.result() for reply in replies]
        assert [status for status, _ in results] == [200, 200], results
        until(lambda: zones(visitor).count("attic") == 2, JOINED_SECONDS_MAX, log=box.log_tail)


def _made(directory: Path) -> Path:
    directory.mkdir()
    return directory


@pytest.mark.timeout(600)
def test_a_join_string_is_shown_before_it_is_used(node: ConsoleNode) -> None:
    visitor = Visitor(node)
    made = visitor.ask("POST", "/v2/InviteClusterNode", {})[1]
    asked = {"joinString": made["joinString"]}
    status, read = visitor.ask("POST", "/api/pairing/read", asked)
    assert status == 200 and read["inviter"]["name"] and not read["hasExpired"]
    assert len(read["inviter"]["words"].split()) == 4
    status, seen = visitor.ask("POST", "/api/pairing/look", asked)
    assert status == 200 and seen["nodes"] == 1 and seen["sameVersion"] and not seen["clockIsWrong"]
    visitor.ask("POST", "/v2/RevokeClusterInvitation", {"id": made["id"]})
    status, told = visitor.ask("POST", "/api/pairing/look", asked)
    assert (status, told["fault"]) == (409, "expired")
    status, told = visitor.ask("POST", "/api/pairing/read", {"joinString": "GL1ABC"})
    assert status == 400 and "has a typo" in told["message"]
    assert visitor.ask("GET", "/api/nearby") == (200, [])
    tokens = ("/v2/CreateAdminToken", "/v2/UpdateAdminToken")  # a token could create a kit
    for path in ("/api/recovery-kit", "/v2/CreateRecoveryKit", *tokens):
        assert visitor.ask("POST", path)[0] == 403
    status, kit = visitor.ask("POST", "/api/recovery-kit", password=PASSWORD)
    assert status == 200 and len(kit["phrase"].split()) == 6
    assert visitor.ask("GET", "/api/recovery-kit")[1][0]["isCurrent"]
    for path in ("/api/events", "/api/alerts", "/api/alerts/settings"):
        assert visitor.ask("GET", path)[0] == 200
