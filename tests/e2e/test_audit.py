"""Tests that changes made in the console appear in its audit log as sentences."""

from __future__ import annotations

import json

from playwright.sync_api import Page, expect

from tests.e2e.browser import check_accessible, check_fits, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode

NAME = '<b>[x]</b> "{bucket}"'


def test_entries_name_what_was_changed(page: Page, node: ConsoleNode) -> None:
    client = Client(node)
    at = client.bucket("on-record")
    bucket = at.rpartition("/")[2]
    client.ask("POST", f"{at}/delete", {"keys": ["a\nb", "c", "d", "e", "f"]})
    key = client.ask("POST", "/v2/CreateKey", {"name": NAME})
    rights = {"accessKeyId": key["accessKeyId"], "permissions": {"read": True, "write": True}}
    client.ask("POST", "/v2/AllowBucketKey", {"bucketId": bucket, **rights})
    client.ask("POST", "/v2/DeleteKey", id=key["accessKeyId"])
    client.ask("POST", "/v2/DeleteBucket", id=bucket)
    assert client.call("POST", "/v2/PolishDisks", node="self").status >= 400
    assert key["secretAccessKey"] not in json.dumps(client.ask("GET", "/api/audit"))
    page.goto(f"{node.url}/#/settings/security")
    sentences = page.locator(".audit p")
    expect(sentences).to_contain_text(
        [
            "Ran “Polish disks” · ",
            "Deleted space on-record",
            f"Deleted access key {NAME}",
            f"Granted read and write access to key {NAME} on space on-record",
            f"Created an access key named {NAME}",
            "Deleted a□b, c, d, and 2 more in space on-record",
            "Created a space named on-record",
        ]
    )
    expect(sentences.first).to_contain_text("Refused")
    check_accessible(page)
    check_fits(page)
    sentences.first.scroll_into_view_if_needed()
    picture(page, "settings-audit")
    page.context.add_cookies([{"name": "gl_lang", "value": "fr", "url": node.url}])
    page.reload()
    expect(sentences.nth(1)).to_have_text("Suppression de l’espace on-record")
