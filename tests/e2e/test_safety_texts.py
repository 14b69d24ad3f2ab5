"""Tests that what the console says about the safety of data is true."""

from __future__ import annotations

import json
from contextlib import closing

from playwright.sync_api import expect

from garage_lite.core.layout.zones import existing_spelling
from tests.clients.conftest import Site, boto_client
from tests.e2e.client import Client
from tests.e2e.files_page import select, toast
from tests.e2e.overview_page import answer, details_of, problem
from tests.support.stored_blocks import stored_blocks


def test_one_copy_and_the_kit_are_described_as_they_are(page, node):
    page.goto(f"{node.url}/#/advanced")
    expect(page.get_by_text("There is only one copy of your files")).to_be_visible()
    page.goto(f"{node.url}/#/advanced/kit")
    kit = page.get_by_text("This file restores the node")
    expect(kit).to_contain_text("It is not a backup of your files.")
    expect(page.get_by_role("link", name="How to make backups")).to_be_visible()


def test_the_console_and_the_node_agree_on_spellings(page, node):
    zones = [
        "Le Mans",
        "Orl\u00e9ans",
        "Stra\u00dfe",
        "\u0141\u00f3d\u017a",
        "\u0130zmir",
        "\u304b",
    ]
    typed = [
        " le  MANS",
        "Orle\u0301ans",
        "ORLEANS",
        "STRASSE",
        "lodz",
        "\u0131zmir",
        "\u304c",
        "Mans",
    ]
    page.goto(f"{node.url}/#/overview")
    script = """async ([typed, zones]) => {
        const { existingSpelling } = await import("/static/cluster.js");
        return typed.map((name) => existingSpelling(name, zones));
    }"""
    assert page.evaluate(script, [typed, zones]) == [existing_spelling(n, zones) for n in typed]


def test_a_preview_warns_about_two_spellings(page, node):
    client = Client(node)
    role = {"id": "ab" * 32, "zone": "DC1", "capacity": 10**9, "tags": []}
    client.ask("POST", "/v2/UpdateClusterLayout", {"roles": [role]})
    page.goto(f"{node.url}/#/nodes")
    expect(
        page.get_by_text('The zones "DC1", "dc1" look like spellings of one location')
    ).to_be_visible()
    page.get_by_role("button", name="Edit", exact=True).first.click()
    page.get_by_label("Location", exact=True).fill(" Dc1 ")
    page.get_by_role("button", name="Stage change").click()
    expect(page.get_by_text("will change to: DC1")).to_be_visible()
    page.get_by_role("button", name="Discard changes").click()
    expect(page.get_by_text("Changes discarded")).to_be_visible()


def test_the_reason_for_a_503_is_shown(watched, node):
    page, seen = watched
    seen.tolerated = ["503 (Service Unavailable)"]
    error = {"code": "ServiceUnavailable", "message": "the clock is wrong"}
    page.route("**/v2/GetClusterStatus*", lambda route: route.fulfill(status=503, json=error))
    page.goto(f"{node.url}/#/nodes")
    expect(page.get_by_text("not possible right now: the clock is wrong")).to_be_visible()


def test_versions_and_lost_blocks(page, node):
    with closing(boto_client(Site(node.endpoint, node.create_key("versions")))) as s3:
        s3.create_bucket(Bucket="versions")
        s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="versions", Key="a.bin", Body=bytes(range(250)) * 40)
        for number in range(101):  # More than go to the bin without a question.
            s3.put_object(Bucket="versions", Key=f"many/{number}", Body=b"1")
    found = json.loads(node.cli("json-api", "GetBucketInfo", '{"globalAlias": "versions"}'))
    page.goto(f"{node.url}/#/buckets/{found['id']}")
    select(page, "a.bin")
    page.get_by_role("button", name="Delete").click()
    expect(toast(page, "“a.bin” moved to the bin")).to_be_visible()
    select(page, "many")
    page.get_by_role("button", name="Delete").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("files go to the bin")
    expect(dialog).not_to_contain_text("be undone")
    dialog.get_by_role("button", name="Delete").click()
    expect(toast(page, "“many” moved to the bin")).to_be_visible()
    page.goto(f"{node.url}/#/buckets/{found['id']}/settings")
    page.reload()
    expect(page.get_by_text("of old versions. Empty it first")).to_be_visible()

    page.goto("about:blank")
    node.stop()
    (block,) = stored_blocks(node.directory / "data").values()
    block.lose()
    node.start()
    page.goto(f"{node.url}/#/overview")
    missing = problem(page, "This box is missing parts of some files, and could not get them back.")
    expect(details_of(missing)).to_contain_text("is missing data blocks")
    expect(answer(page)).to_have_text("Some files can’t be read or written right now")
