"""Tests the console's remedies for lost blocks and for a node whose address has changed."""

from __future__ import annotations

import random
import re

from playwright.sync_api import expect

from tests.e2e.browser import PASSWORD, opened
from tests.e2e.client import Client
from tests.e2e.overview_page import details_of, problem
from tests.e2e.rescue import NAME, look, make_node
from tests.support.process import free_ports

__all__ = ["make_node"]


def test_only_files_that_are_still_lost_are_deleted(browser, make_node) -> None:
    node = make_node("one")
    node.start()
    node.lay_out()
    cookie = node.claim()
    client = Client(node)
    objects = client.bucket("photos")
    contents = {key: random.Random(key).randbytes(100_000) for key in (NAME, "healed")}
    for key, content in contents.items():
        assert client.call("PUT", f"{objects}/content", content, key=key).status == 200
    node.stop()
    for path in (node.directory / "data").rglob("*"):
        if path.is_file() and path.stat().st_size >= 100_000:
            path.write_bytes(bytes(path.stat().st_size))
    node.start()
    node.cli("repair", "--yes", "scrub", "start")
    assert client.call("POST", "/v2/PurgeBlocks", b"[]", node="self").status == 403
    with opened(browser) as (page, watched):
        watched.tolerated = ["403 (Forbidden)"]
        page.context.add_cookies([{"name": "gl_s", "value": cookie, "url": node.url}])
        page.goto(f"{node.url}/#/overview")
        missing = problem(page, "This box is missing parts of some files")
        details = details_of(missing, timeout=120_000)
        expect(details).to_contain_text("is missing data blocks")
        details.get_by_role("listitem").filter(has_text="affected").get_by_role("link").click()
        page.get_by_role("button", name="Fetch again").click()
        expect(page.get_by_text("trying to fetch the blocks again")).to_be_visible()
        page.reload()
        for key in contents:
            expect(page.get_by_role("checkbox", name=f"photos/{key}")).to_be_visible()
        page.get_by_role("button", name="Select all").click()
        look(page, "missing-blocks")
        page.get_by_role("button", name="Delete selected files").click()
        dialog = page.get_by_role("dialog")
        look(page, "missing-blocks-delete")
        assert (
            client.call("PUT", f"{objects}/content", contents["healed"], key="healed").status == 200
        )
        dialog.get_by_label("Password").fill(PASSWORD)
        dialog.get_by_role("button", name="Delete permanently").click()
        expect(dialog).to_have_count(0, timeout=120_000)
        expect(page.get_by_text("reports no failed fetches")).to_be_visible()
    assert client.call("GET", f"{objects}/content", key=NAME).status == 404
    assert client.call("GET", f"{objects}/content", key="healed").body == contents["healed"]


def test_an_offline_node_is_reached_at_its_new_address(browser, make_node) -> None:
    here, moved = make_node("here"), make_node("moved")
    secret = re.compile(r"rpc_secret = .*")
    moved.config.write_text(
        secret.sub(secret.search(here.config.read_text())[0], moved.config.read_text())
    )
    here.start()
    here.lay_out()
    moved.start()
    peer = moved.cli("node", "id", "-q").strip()
    here.cli("node", "connect", peer)
    # Both get new ports, so that neither finds the other.
    ports = free_ports(2)
    for node, port in zip((here, moved), ports, strict=True):
        node.stop()
        node.config.write_text(
            re.sub(r'(?m)^(rpc_\w+_addr = ".*:)\d+', rf"\g<1>{port}", node.config.read_text())
        )
    here.start()
    with opened(browser) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": here.claim(), "url": here.url}])
        page.goto(f"{here.url}/#/nodes")
        page.get_by_role("button", name="New address").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Host name or IP address").fill(f" http://127.0.0.1:{ports[1]}/ ")
        dialog.get_by_role("button", name="Connect").click()
        expect(dialog.get_by_role("alert")).to_contain_text("The connection failed")
        look(page, "new-address")
        moved.start()
        dialog.get_by_role("button", name="Connect").click()
        expect(dialog).to_have_count(0)
        expect(page.get_by_role("button", name="New address")).to_have_count(0)
    worked, failed = (each["details"] for each in Client(here).ask("GET", "/api/audit")[1:3])
    assert worked["node"] and "incomplete" not in worked and failed["incomplete"]
