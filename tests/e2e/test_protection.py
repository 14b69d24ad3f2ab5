"""Tests the console's cards for Object Lock, the presets and the bucket policy."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import NARROW, check_accessible, check_fits, confirm, picture
from tests.e2e.client import Client


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


def visit(page, node, client, name, tab):
    """Create a bucket and open a tab. Return a function that fetches the bucket's description."""
    bucket = client.bucket(name).rpartition("/")[2]
    page.goto(f"{node.url}/#/buckets/{bucket}/{tab}")
    return lambda: client.ask("GET", "/v2/GetBucketInfo", id=bucket)


def test_compliance_mode_must_be_confirmed(page, node, client):
    info = visit(page, node, client, "locked", "settings?page=advanced")
    page.get_by_role("button", name="Enable Object Lock").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("radio", name="Compliance").check()
    expect(dialog).to_contain_text("Compliance mode can’t be undone")
    dialog.get_by_label("Retention period").fill("2")
    dialog.get_by_label("Unit").select_option("years")
    confirm(dialog, "Save")
    expect(dialog.get_by_role("checkbox")).to_be_focused()
    assert "objectLock" not in info()
    check_accessible(page)
    picture(page, "object-lock")
    dialog.get_by_role("checkbox").check()
    dialog.get_by_role("button", name="Save").click()
    expect(page.get_by_text("locked for 2 years. Mode: Compliance.")).to_be_visible()

    page.get_by_role("button", name="Change the default retention").click()
    dialog.get_by_role("radio", name="No default retention").check()
    confirm(dialog, "Save")
    expect(page.get_by_text("only if the application asks")).to_be_visible()
    assert info()["objectLock"] == {"defaultRetention": None}

    for days, shown in (("90", "for at most 90 days"), ("", "no limit on how long")):
        page.get_by_role("button", name="Set a maximum retention").click()
        dialog.get_by_label("Maximum in days").fill(days)
        dialog.get_by_role("button", name="Save").click()
        expect(page.get_by_text(shown)).to_be_visible()
        assert str(info().get("maxRetentionDays", "")) == days


def test_a_vault_shows_its_former_days_and_the_keys_of_its_policy(page, node, client):
    info = visit(page, node, client, "safe", "settings?page=advanced")
    for days in (9, 2):
        request = {"globalAlias": "safe", "mode": "compliance", "days": days}
        key = client.ask("POST", "/v2/CreateVault", request)["key"]["accessKeyId"]
    allow = {"Effect": "Allow", "Principal": {"AWS": key}, "Action": "s3:GetObject"}
    page.get_by_role("button", name="Edit the policy").click()
    text = json.dumps({"Statement": allow | {"Resource": "arn:aws:s3:::safe/*"}})
    page.get_by_label("Policy as JSON").fill(text)
    page.get_by_role("dialog").get_by_role("button", name="Save").click()
    page.get_by_role("link", name="Access", exact=True).click()
    expect(page.get_by_text("is named in the space’s policy: read")).to_be_visible()
    page.goto(f"{node.url}/#/buckets/{info()['id']}/settings?page=advanced")
    expect(page.get_by_text("This space is a vault")).to_be_visible()
    expect(page.get_by_text("earlier setting of 9 days")).to_be_visible()
    page.goto(f"{node.url}/#/keys/{key}")
    expect(page.get_by_text("is named in the space’s policy: read")).to_be_visible()
    client.ask("POST", "/v2/DeleteKey", id=key)


def test_presets(watched, node, client):
    page, seen = watched
    seen.tolerated = ["400 (Bad Request)"]
    info = visit(page, node, client, "shared", "access")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Limit a key to a folder").click()
    dialog.get_by_label("Folder").fill("a*b")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("A prefix can't contain")
    assert client.ask("GET", "/v2/ListKeys") == []
    dialog.get_by_label("Folder").fill("<b>alice")
    dialog.get_by_label("Also allow writing").check()
    dialog.get_by_role("button", name="Save").click()
    dialog.get_by_role("button", name="Done").click()
    expect(page.get_by_text("can read, write and delete in <b>alice/")).to_be_visible()

    page.get_by_role("button", name="Set up a vault").click()
    dialog.get_by_label("Days to keep").fill("14")
    picture(page, "vault")
    confirm(dialog, "Save")
    expect(dialog).to_contain_text("shared-vault” is ready")
    dialog.get_by_role("button", name="Done").click()
    check_accessible(page)
    picture(page, "presets")
    page.get_by_role("button", name="Revoke this access for shared/").click()
    dialog.get_by_role("button", name="Remove").click()
    expect(dialog).to_have_count(0)
    assert [key["access"] for key in info()["presetKeys"]] == ["vault"]
    assert info()["objectLock"]["defaultRetention"] == {"mode": "GOVERNANCE", "days": 14}

    page.get_by_role("checkbox", name="Owner: shared-vault").check()
    expect(page.get_by_text("give it additional access")).to_be_visible()
    page.set_viewport_size(NARROW)
    check_fits(page)
    page.get_by_role("link", name="Settings").last.click()
    page.get_by_role("link", name="Protection", exact=True).click()
    expect(page.get_by_text("under Access. Remove old versions 14 days after")).to_be_visible()
    page.goto(f"{node.url}/#/keys/{info()['presetKeys'][0]['accessKeyId']}")
    expect(page.get_by_text("is a vault key")).to_be_visible()


def test_policy(watched, node, client):
    page, seen = watched
    seen.tolerated = ["400 (Bad Request)"]
    info = visit(page, node, client, "inbox", "settings?page=advanced")
    dialog, warning = page.get_by_role("dialog"), page.get_by_text("lets anyone write")

    def save(text):
        dialog.get_by_label("Policy as JSON").fill(text)
        dialog.get_by_role("button", name="Save").click()

    page.get_by_role("button", name="Edit the policy").click()
    save('{\n"Statement": [,]}')
    expect(dialog.get_by_role("alert")).to_contain_text("line 2, column 15")
    expect(dialog.get_by_label("Policy as JSON")).to_have_value('{\n"Statement": [,]}')
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject"}
    text = json.dumps({"Statement": statement | {"Resource": "arn:aws:s3:::inbox/<b>*"}})
    save(text)
    expect(warning).to_be_visible()
    expect(page.locator("pre")).to_have_text(text)
    page.get_by_role("checkbox", name="make individual files public").check()
    expect(page.get_by_text("Saved")).to_be_visible()
    check_accessible(page)
    picture(page, "policy")
    page.get_by_role("checkbox", name="Block all public access").check()
    expect(warning).to_have_count(0)
    assert len(info()["publicAccessBlock"]) == 4 and info()["objectOwnership"] == "ObjectWriter"

    page.get_by_role("button", name="Edit the policy").click()
    expect(dialog.get_by_label("Policy as JSON")).to_have_value(text)
    save("")
    expect(page.get_by_text("This space has no policy.")).to_be_visible()


def test_a_vault_names_the_keys_that_it_does_not_limit(page, node, client):
    visit(page, node, client, "laptop", "access")
    dialog, warning = page.get_by_role("dialog"), "The key laptop keeps its permissions"
    page.get_by_role("button", name="New key for this space").click()
    dialog.get_by_role("button", name="Done").click()
    page.get_by_role("button", name="Set up a vault").click()
    expect(dialog).to_contain_text(warning)
    picture(page, "vault-other-key", full_page=False)
    confirm(dialog, "Save")
    dialog.get_by_role("button", name="Done").click()
    expect(page.locator(".state-tags")).to_contain_text("Vault")
    expect(page.get_by_role("row", name="laptop-vault")).to_contain_text("Vault key")
    expect(page.get_by_text(warning)).to_be_visible()
    page.set_viewport_size(NARROW)
    check_fits(page)
    picture(page, "vault-other-key-narrow")


def test_a_vault_starts_from_the_period_of_the_bin_and_can_lengthen_it(page, node, client):
    bucket = client.ask("POST", "/v2/CreateBucket", {"globalAlias": "year", "withBin": True})["id"]
    page.goto(f"{node.url}/#/buckets/{bucket}/settings?page=protection")
    page.get_by_label("Keep deleted and replaced files").fill("365")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("Saved")).to_be_visible()
    page.get_by_role("link", name="Access", exact=True).click()
    page.get_by_role("button", name="Set up a vault").click()
    expect(page.get_by_label("Days to keep")).to_have_value("365")
    page.get_by_label("Days to keep").fill("400")
    confirm(page.get_by_role("dialog"), "Save")
    page.get_by_role("button", name="Done").click()
    (rule,) = client.ask("GET", "/v2/GetBucketInfo", id=bucket)["lifecycleRules"]
    assert rule["NoncurrentVersionExpiration"] == {"NoncurrentDays": 400}
