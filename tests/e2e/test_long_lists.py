"""Tests the console with more than 1,000 buckets and keys, and with statistics that hang."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlsplit

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from tests.e2e.browser import NARROW, check_accessible, check_fits, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import go_to
from tests.e2e.overview_page import details_of, problem

COUNT = 1001
PEOPLE = 120
STATISTICS = "**/v2/GetClusterStatistics"


@pytest.fixture(scope="module")
def last(node: ConsoleNode) -> SimpleNamespace:
    """Fill the node, and return the bucket and the key that are listed last."""

    def create(number: int) -> tuple[tuple[str, str], tuple[str, str]]:
        bucket, key = f"bucket-{number:04}", f"key-{number:04}"
        if number < PEOPLE:
            node.asked("CreateAccount", {"name": f"person-{number:04}"})
        return (
            (node.asked("CreateBucket", {"globalAlias": bucket})["id"], bucket),
            (node.asked("CreateKey", {"name": key})["accessKeyId"], key),
        )

    with ThreadPoolExecutor(8) as threads:
        buckets, keys = zip(*threads.map(create, range(COUNT)), strict=True)
    (bucket_id, bucket), (key_id, key) = max(buckets), max(keys)
    return SimpleNamespace(bucket_id=bucket_id, bucket=bucket, key_id=key_id, key=key)


def requests_of(page: Page) -> list[str]:
    """Return a list that collects the page's API requests from now on."""
    sent: list[str] = []
    page.on("request", lambda each: sent.append(each.url) if "/static/" not in each.url else None)
    return sent


def choose(dialog: Locator, label: str, name: str) -> None:
    """Find an option with the filter, in which Enter must not submit the form."""
    field = dialog.get_by_label(re.compile("Filter 1,00. entries"))
    field.fill(name.upper())
    field.press("Enter")
    expect(dialog.get_by_text("1 entry matches.")).to_be_visible()
    select = dialog.get_by_label(label, exact=True)
    expect(select).to_be_focused()
    assert select.locator("option").count() <= 2
    select.select_option(select.locator("option", has_text=name).get_attribute("value"))


def test_problems_do_not_wait_for_the_statistics(watched, node):
    page, seen = watched
    seen.tolerated = ["500 (Internal"]
    held: list[Route] = []
    current = node.asked("ListClusterTroubles")
    trouble = {
        "kind": "disk_failing",
        "topic": "disk_failing",
        "node": "ab",
        "since": "2026-01-01T00:00:00Z",
        "actions": [],
    }
    detail = {"name": "attic", "path": "/mnt/old", "reason": "bad sectors"}
    current["troubles"] = [trouble | {"detail": detail}]
    page.route("**/v2/ListClusterTroubles*", lambda route: route.fulfill(json=current))
    page.route(STATISTICS, lambda route: held.append(route))
    page.route("**/api/devices/activity", lambda route: None)
    page.goto(f"{node.url}/#/overview")
    failing = problem(page, "A disk of attic is failing.")
    expect(details_of(failing)).to_contain_text("/mnt/old")
    expect(page.get_by_role("link", name="Set up a backup")).to_be_visible()
    picture(page, "overview-waiting")

    current["troubles"][0]["detail"]["path"] = "/mnt/new"
    expect(failing).to_contain_text("/mnt/new")
    assert len(held) == 1, "unanswered requests do not pile up"
    with page.expect_event("requestfailed", lambda request: "Statistics" in request.url):
        go_to(page, "People")

    error = {"code": "InternalError", "message": "The counters are damaged."}
    page.route(STATISTICS, lambda route: route.fulfill(status=500, json=error))
    go_to(page, "Overview")
    expect(page.get_by_role("alert")).to_contain_text(error["message"])
    expect(details_of(failing)).to_contain_text("/mnt/new")

    page.route(STATISTICS, lambda route: route.continue_())
    expect(page.locator(".card", has_text="How much room is left?")).to_contain_text(
        re.compile(r"\d.*B\s+free")
    )
    expect(page.get_by_role("alert")).to_have_count(0)


def test_a_layout_can_be_applied_while_the_statistics_hang(page, node):
    role = {"id": node.asked("GetClusterLayout")["roles"][0]["id"], "zone": "loft", "tags": []}
    node.asked("UpdateClusterLayout", {"roles": [role | {"capacity": 10**11}]})
    page.route(STATISTICS, lambda route: None)
    page.goto(f"{node.url}/#/nodes")
    expect(page.get_by_role("button", name="Apply these changes")).to_be_visible()


def test_a_list_is_read_from_several_responses(page, node):
    ids = [f"GK{number:024}" for number in range(4500)]
    keys = [{"accessKeyId": each, "name": each[-4:], "buckets": []} for each in ids]

    def respond(route: Route) -> None:
        query = dict(parse_qsl(urlsplit(route.request.url).query))
        start = ids.index(query.get("offset", ids[0]))
        route.fulfill(json=keys[start : start + int(query["limit"])])

    page.route("**/v2/ListKeysInfo?*", respond)
    page.goto(f"{node.url}/#/keys")
    page.get_by_label("Filter 4,500 entries").fill("4499")
    expect(page.locator("tbody a")).to_have_text(["4499"])


def test_every_bucket_is_listed_and_searched(page, node, last):
    client, at = Client(node), f"/api/objects/{last.bucket_id}/content"
    client.call("PUT", at, b"x", key="letters/will.txt")
    large = node.asked("GetBucketInfo?globalAlias=bucket-0500")["id"]
    for name in [*map(str, range(200)), "will.pdf"]:
        client.call("PUT", f"/api/objects/{large}/content", b"x", key=name)
    page.set_viewport_size(NARROW)
    page.goto(f"{node.url}/#/overview")
    expect(page.get_by_text(re.compile(r"Your files take 202\s"))).to_be_visible()
    page.goto("about:blank")
    sent = requests_of(page)
    page.goto(f"{node.url}/#/buckets")
    expect(page.get_by_text("100 of 1,001 shown")).to_be_visible()
    of_shell = ("ListClusterTroubles", "GetBackupStatus", "/api/mass-changes", "/api/places")
    by_shell = [url for url in sent if url.endswith(of_shell)]
    assert len(by_shell) == len(set(by_shell)) and len(sent) - len(by_shell) <= 3, sent
    check_fits(page)
    for _ in range(10):
        page.locator("button", has_text="Show more").click()
    expect(page.locator("tbody a")).to_have_count(COUNT)
    expect(page.locator("tbody a").last).to_have_text("bucket-1000")

    page.get_by_label("Search all files").fill("will")
    expect(page.locator(".found a")).to_have_count(2)
    expect(page.locator(".spinner")).to_have_count(0)
    assert sum("/sorted" in url for url in sent) == 1, "only the large bucket has its own request"
    page.get_by_label("Search all files").fill(last.bucket)
    expect(page.get_by_text("No matching files")).to_be_visible()
    page.get_by_role("main").get_by_role("link", name=last.bucket).click()
    expect(page.locator("h1")).to_have_text(last.bucket)


def test_the_last_key_gets_access_to_the_last_bucket(page, node, last):
    page.goto(f"{node.url}/#/buckets/{last.bucket_id}/access")
    page.get_by_label("Filter 1,001 entries").fill(last.key)
    with page.expect_response("**/v2/AllowBucketKey"):
        page.get_by_label(f"Read: {last.key}").check()
    page.reload()
    expect(page.locator(".rights tbody a").first).to_have_text(last.key)
    page.get_by_role("button", name="Limit a key to a folder").click()
    choose(page.get_by_role("dialog"), "Access key", last.key)
    page.keyboard.press("Escape")

    page.goto(f"{node.url}/#/keys")
    expect(page.get_by_text("100 of 1,001 shown")).to_be_visible()
    page.get_by_label("Filter 1,001 entries").fill("nothing")
    expect(page.get_by_text("No entry matches.")).to_be_visible()
    page.get_by_label("Filter 1,001 entries").fill(last.bucket)
    expect(page.locator("tbody a")).to_have_text([last.key])

    page.get_by_role("button", name="New access key").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("newest")
    choose(dialog, "Space", last.bucket)
    check_accessible(page)
    dialog.get_by_role("button", name="Create").click()
    expect(page.get_by_role("dialog", name="is ready")).to_contain_text(last.bucket)


def test_the_last_person_gets_the_last_bucket(page, node, last):
    name = f"person-{PEOPLE - 1:04}"
    page.goto(f"{node.url}/#/accounts")
    expect(page.get_by_text(f"100 of {PEOPLE} shown")).to_be_visible()
    page.get_by_label(f"Filter {PEOPLE} entries").fill(name)
    page.get_by_role("link", name=name).click()
    page.get_by_role("button", name="Give access").click()
    choose(page.get_by_role("dialog"), "Space", last.bucket)
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("main").get_by_role("link", name=last.bucket)).to_be_visible()


def test_the_last_bucket_can_be_mirrored(page, node, last):
    page.goto(f"{node.url}/#/buckets/transfer")
    page.get_by_role("button", name="New mirror").click()
    choose(page.get_by_role("dialog"), "Space to mirror", last.bucket)
    expect(page.get_by_label("Space to mirror")).to_have_value(last.bucket_id)
