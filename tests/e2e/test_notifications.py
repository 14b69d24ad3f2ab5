"""Tests the console's cards for notification targets and rules."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check_accessible, picture
from tests.e2e.client import Client
from tests.notifications.receiver import receiver
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(600)


def test_a_target_and_a_rule_report_the_consoles_own_changes(page, node):
    client = Client(node)
    objects = client.bucket("watched")
    with receiver() as hook:
        page.goto(f"{node.url}/#/settings/alerts")
        page.get_by_role("button", name="Add a target").click()
        page.get_by_label("Target name").fill("thumbs")
        page.get_by_label("Webhook URL").fill(hook.url)
        page.get_by_label("Bearer token").fill("t0ken")
        page.get_by_role("dialog").get_by_role("button", name="Save").click()
        page.get_by_role("button", name="Test delivery").click()
        expect(page.get_by_text("The target accepted the test message.")).to_be_visible()
        assert hook.requests[0][1] == "Bearer t0ken"
        check_accessible(page)
        picture(page, "notification-targets")

        page.goto(f"{node.url}/#/buckets/{objects.rpartition('/')[2]}/settings?page=applications")
        page.get_by_role("button", name="Add a notification rule").click()
        page.get_by_label("Name suffix").fill(".jpg")
        page.get_by_role("dialog").get_by_role("button", name="Save").click()
        expect(page.get_by_text("File created, File removed, File expired")).to_be_visible()
        check_accessible(page)
        picture(page, "notification-rules")

        assert client.call("PUT", f"{objects}/content", b"x", key="a.jpg").status == 200
        client.ask("POST", f"{objects}/delete", {"keys": ["a.jpg"]})
        until(lambda: len(hook.events) >= 2, log=lambda: hook.events)
        assert hook.events == [("ObjectCreated:Put", "a.jpg"), ("ObjectRemoved:Delete", "a.jpg")]
