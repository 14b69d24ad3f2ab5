"""Tests that the owner can log in and manage accounts while the disk is completely full."""

from contextlib import closing

import pytest

from tests.durability.small_disk import fill_up, small_disk
from tests.e2e.browser import PASSWORD
from tests.e2e.conftest import ConsoleNode
from tests.support.process import Key
from tests.support.sigv4 import Client
from tests.web.console.visitor import Visitor, new_member


@pytest.fixture
def disk(tmp_path):
    with small_disk(tmp_path / "disk", 96) as mounted:
        yield mounted


@pytest.fixture(name="node")
def claimed_node_on_small_disk(disk, tmp_path):
    node = ConsoleNode(disk)
    node.log = tmp_path / "log"
    with node.running(stop=False):
        node.claim()
        yield node


def test_admin_disables_and_deletes_an_administrator_on_a_full_disk(node, disk):
    boss, admin = new_member(node, "boss", administrator=True), Visitor(node)
    key = node.asked("CreateKey", {"account": "boss"})
    signer = node.signer(Key.of(key))

    def states():
        with closing(Client(node.endpoint, signer)) as client:
            return boss.status, client.call("GET", "").status

    fill_up(disk / "filler")
    assert states() == (200, 200)
    assert admin.log_in("admin", PASSWORD).status == 303
    admin.ask("POST", "/v2/UpdateAccount", {"name": "boss", "disabled": True})
    assert states() == (401, 403)
    node.cli("account", "enable", "boss")
    admin.ask("POST", "/v2/DeleteAccount", {"name": "boss"}, password=PASSWORD)
    assert states() == (401, 403)


def test_logins_work_on_a_full_disk_and_other_changes_name_the_cause(node, disk):
    admin, earlier = Visitor(node), Visitor(node)
    admin.log_in("admin", PASSWORD)
    earlier.cookie = admin.cookie
    fill_up(disk / "filler")
    assert admin.log_in("admin", PASSWORD).status == 303
    assert (admin.status, earlier.status) == (200, 401)
    refused = admin.call("DELETE", "/api/sessions/all")
    assert refused.status == 503 and "its disk is full" in refused.json["message"]
    earlier.cookie = admin.cookie
    assert admin.call("POST", "/logout").status == 303
    assert earlier.status == 401
