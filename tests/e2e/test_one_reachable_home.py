"""Tests a cluster in which one box is the only path between the others, and then is lost."""

from __future__ import annotations

import re
import subprocess
from contextlib import ExitStack, closing

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.cluster.home_router import FRIEND, INSIDE, PCP_ONLY, homes
from tests.e2e.browser import PASSWORD, check_accessible, launch, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.default_boxes import log_in, open_panel, press, see_title, t, type_into
from tests.e2e.overview_page import details_of, problem
from tests.support.process import NodeProcess
from tests.support.requirements import require_programs
from tests.support.waiting import until

NEW_OUTSIDE = "8.8.4.2"
"""With the address that the hub saw, the survivors would connect as soon as the port is open."""


class HomeBox(ConsoleNode):
    """A node whose console the test reaches over its own cable."""

    def __init__(self, directory, machine, rpc_address):
        directory.mkdir()
        super().__init__(directory)
        self.machine, self.rpc_address, self.name = machine, rpc_address, directory.name
        text = re.sub(r"rpc_public_addr.*\n", "", self.config.read_text())
        for key, value in (
            ("rpc_bind_addr", rpc_address),
            ("rpc_secret", "5e" * 32),
            ("replication_factor", "auto"),
        ):
            text = re.sub(f"{key}.*", f'{key} = "{value}"', text)
        self.config.write_text(
            text.replace('api_bind_addr = "127.0.0.1', 'api_bind_addr = "0.0.0.0')
        )

    @property
    def url(self):
        return f"http://{self.machine.host}:{self.admin_port}"

    @property
    def id(self):
        return (self.directory / "meta" / "node_key.pub").read_bytes().hex()

    def _command(self):
        return [*self.machine.prefix, *super()._command()]

    def _connection(self):
        return self._over_cable(NodeProcess._connection(self))

    def _admin_connection(self):
        return self._over_cable(NodeProcess._admin_connection(self))

    def _over_cable(self, connection):
        connection.host = self.machine.host
        return connection

    def run(self, *words):
        return subprocess.run([*self._command(), *words], capture_output=True, text=True)

    def troubles(self):
        return self.asked("ListClusterTroubles")


def form(hub, *others):
    for box in (hub, *others):
        box.start()
    for box in others:
        box.cli("node", "connect", f"{hub.id}@{hub.rpc_address}")
    roles = [
        {"id": box.id, "zone": box.name, "capacity": 10**9, "tags": [box.name]}
        for box in (hub, *others)
    ]
    hub.asked("UpdateClusterLayout", {"roles": roles})
    hub.asked("ApplyClusterLayout", {"version": hub.asked("GetClusterLayout")["version"] + 1})


def see_the_warning(page, boxes):
    warning = t("relay.only_path", names="anna")
    for box in boxes:
        until(lambda box=box: box.troubles()["onlyPaths"] == ["anna"], 90)
        until(lambda box=box: box.run("troubles").returncode == 0, 90)
        said = box.run("troubles")
        assert (said.stdout, warning in said.stderr) == ("Nothing is wrong.\n", True)
        assert warning in box.run("status").stderr
        page.goto(box.url)
        type_into(page, "claim.code", box.setup_code())
        type_into(page, "claim.password", PASSWORD)
        press(page, "claim.button")
        page.wait_for_url(lambda url: "claim" not in url)
        log_in(page, box.url)
        details_of(problem(page, "Some boxes reach each other only through anna."))
        for panel in ("overview", "nodes"):
            open_panel(page, panel)
            expect(page.get_by_text(warning)).to_be_visible()
            expect(page.get_by_text(t("survives.data_only", copies=3, places=3))).to_be_visible()
            picture(page, f"only-path-{panel}")


def open_reconnection(page, box, other):
    log_in(page, box.url)
    offline = problem(page, "anna is offline, so check its power and its network.")
    expect(details_of(offline)).to_contain_text(t("notice.offline", n=1, names="anna"))
    cut_off = problem(page, f"{other.name} can’t be reached, but may well be on.")
    expect(details_of(cut_off)).to_contain_text(t("notice.cut_off", n=1, names=other.name))
    picture(page, "only-path-lost")
    cut_off.get_by_role("link", name=t("relay.reconnect")).click()
    see_title(page, "relay.reconnect")
    removal = page.get_by_role("button", name=t("gone.without", names=""))
    confirmation = page.get_by_label(t("gone.relay_confirm", names=other.name))
    expect(confirmation).to_be_visible()
    expect(removal).to_have_count(0)
    picture(page, "only-path-reconnect")
    check_accessible(page)
    confirmation.check()
    expect(removal).to_have_count(1)
    confirmation.uncheck()


@pytest.mark.timeout(600)
def test_the_survivors_are_told_the_truth_and_connect_directly(tmp_path, monkeypatch):
    require_programs("chromium", "miniupnpd", "nft")
    monkeypatch.delenv("GARAGE_LITE_ROUTER")
    with homes(tmp_path) as places, sync_playwright() as playwright, ExitStack() as stop:
        boxes = hub, ben, cleo = (
            HomeBox(tmp_path / "anna", places.friend, f"{FRIEND}:3901"),
            HomeBox(tmp_path / "ben", places.box, f"{INSIDE}:3901"),
            HomeBox(tmp_path / "cleo", places.friend, "127.0.0.1:3902"),  # ben can't dial it
        )
        for box in boxes:
            stop.callback(box.kill)
        hosts = {box.machine.host: box.machine.host for box in boxes}
        browser = stop.enter_context(closing(launch(playwright, hosts)))
        page, watched = stop.enter_context(opened(browser))
        watched.hosts |= hosts.keys()
        watched.tolerated = ["503 (Service Unavailable)", "ERR_CONNECTION", "401 (Unauthorized)"]
        form(*boxes)
        see_the_warning(page, boxes)
        page.goto("about:blank")

        hub.kill()
        places.router.use_address(NEW_OUTSIDE)
        subprocess.run([*places.friend.prefix, "ip", "neigh", "flush", "dev", "home"], check=True)
        places.router.start(PCP_ONLY)
        ben.kill()
        ben.start()
        assert t("notice.cut_off", n=1, names="cleo") in ben.run("troubles").stdout
        open_reconnection(page, ben, cleo)
        press(page, "reach.button")
        press(page, "reach.open")
        expect(
            page.get_by_text(t("network.port_open", host=NEW_OUTSIDE, port=3901))
        ).to_be_visible()
        picture(page, "only-path-port")
        page.goto("about:blank")

        # The choice was made without a quorum, and outlasts a restart of the box and the router.
        ben.kill()
        places.router.start(PCP_ONLY)
        ben.start()
        until(lambda: ben.asked("CheckReachability", {})["routerPort"], 60)
        open_reconnection(page, cleo, ben)
        press(page, "rescue.address_title", name="ben")
        type_into(page, "rescue.address_field", NEW_OUTSIDE)
        press(page, "rescue.address_connect")
        see_title(page, "offline.gone.one")
        expect(page.get_by_role("button", name=t("gone.without", names="anna"))).to_be_visible()

        for box in (ben, cleo):
            until(lambda box=box: box.troubles()["safety"]["writable"], 60)
            until(lambda box=box: box.troubles()["durability"]["survival"] == "reads_and_writes")
        ben.create_key("with a quorum again")
        assert ben.asked("SetRouterPort", {"open": False}) is None
