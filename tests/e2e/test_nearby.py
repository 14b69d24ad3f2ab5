"""Tests that a new appliance on the network is listed and can be paired with its setup code."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import Page, Route, expect

from tests.e2e.browser import check_accessible, check_fits, picture
from tests.e2e.conftest import ConsoleNode

pytestmark = pytest.mark.timeout(600)

BOX = {
    "instance": "garage-lite 7f3a",
    "name": "garage-2",
    "hosts": ["192.168.1.77"],
    "port": 80,
    "isNew": True,
    "version": "1",
    "id": "",
}


def test_a_new_box_is_taken_in(page: Page, node: ConsoleNode) -> None:
    """The API is mocked here; tests/web/console/handlers/test_pairing.py tests the node's side."""
    sent = []

    def adopt(route: Route) -> None:
        sent.append(json.loads(route.request.post_data or ""))
        route.fulfill(json={"hostname": "attic"})

    others = [{**BOX, "isNew": False, "name": "garage"}]
    page.route("**/api/nearby", lambda route: route.fulfill(json=[BOX, *others]))
    page.route("**/api/pairing/adopt", adopt)
    page.goto(f"{node.url}/#/nodes")
    expect(page.get_by_text("garage-2")).to_be_visible()
    expect(page.get_by_role("button", name="Add this box")).to_have_count(1)
    page.get_by_role("button", name="Add this box").click()
    dialog = page.get_by_role("dialog")
    check_accessible(page)
    check_fits(page)
    picture(page, "nodes-nearby")
    dialog.get_by_label("Setup code of the box").fill("7KQ2-9MXV")
    dialog.get_by_label("Location").fill("cellar")
    dialog.get_by_label("Let this home read its files").check()
    dialog.get_by_role("button", name="Add this box").click()
    expect(page.get_by_text("attic has joined this cluster")).to_be_visible()
    typed = {"code": "7KQ2-9MXV", "zone": "cellar", "offlineReading": True}
    assert sent == [{"host": "192.168.1.77", "port": 80, **typed}]
