"""Tests every console page: its appearance, its functions, keyboard use, and hostile names."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Page, expect

from tests.e2e.browser import AXE, NARROW, PASSWORD, WIDE, Watched, check_fits, confirm, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import from_header_menu, navigation

HOSTILE = [
    '<img src=x onerror="alert(1)">',
    '"><script>alert(1)</script>',
    "javascript:alert(1)//",
    "{{7*7}}${7*7}",
    "\u202egnp.exe",
    "' onmouseover=alert(1) x='",
]
FILES_BYTES = 100_000

pytestmark = pytest.mark.timeout(600)
"""The first test of a file starts a node and a browser, which is slow on a busy machine."""


@pytest.fixture(scope="module")
def client(node: ConsoleNode) -> Client:
    return Client(node)


@pytest.fixture(name="bucket", scope="module")
def hostile_bucket(client: Client) -> str:
    """Create a bucket whose objects and access keys have hostile names, and return its id."""
    at = client.bucket("hostile")
    found = at.rpartition("/")[2]
    for name in HOSTILE:
        client.call("PUT", f"{at}/content", name.encode(), key=name)
        client.call("PUT", f"{at}/content", name.encode(), key=f"{name}/inner")
        key = client.ask("POST", "/v2/CreateKey", {"name": name})["accessKeyId"]
        rights = {"bucketId": found, "accessKeyId": key, "permissions": {"read": True}}
        client.ask("POST", "/v2/AllowBucketKey", rights)
    return found


@pytest.fixture(scope="module", autouse=True)
def staged(client: Client, bucket: str) -> None:
    """Stage a layout change with a hostile zone name and tag."""
    node = client.ask("GET", "/v2/GetClusterStatus")["nodes"][0]["id"]
    role = {
        "id": node,
        "zone": HOSTILE[0],
        "capacity": 10**11,
        "tags": [HOSTILE[1], "geo:48.85,2.35"],
    }
    client.ask("POST", "/v2/UpdateClusterLayout", {"roles": [role]})


ROUTES = [
    "overview", "buckets", "buckets/{bucket}/files", "buckets/{bucket}/access",
    "buckets/{bucket}/website", "buckets/{bucket}/settings", "keys", "keys/{key}", "nodes",
    "settings", "buckets/transfer", "buckets/links", "advanced", "advanced/tokens", "advanced/kit",
    "advanced/activity",
    *(f"settings/{name}" for name in ("disks", "network", "alerts", "security", "system")),
    *(f"buckets/{{bucket}}/settings?page={name}"
      for name in ("protection", "applications", "advanced")),
]  # fmt: skip


def settled(page: Page) -> None:
    """Wait until the page has finished loading its data."""
    expect(page.locator("h1")).to_be_visible()
    expect(page.locator(".spinner")).to_have_count(0)


def test_pages_are_for_everybody(
    page: Page, node: ConsoleNode, client: Client, bucket: str
) -> None:
    key = client.ask("GET", "/v2/ListKeys")[0]["id"]
    for route in ROUTES:
        page.goto("about:blank")
        page.goto(f"{node.url}/#/{route.format(bucket=bucket, key=key)}")
        check_everywhere(page, re.sub(r"/\{\w+\}", "", route).replace("/", "-"))


def check_everywhere(page: Page, name: str) -> None:
    """Check for overflow and axe violations in wide and narrow viewports, light and dark."""
    settled(page)
    page.evaluate(AXE.read_text())
    for size, width in ((WIDE, "wide"), (NARROW, "narrow")):
        page.set_viewport_size(size)
        check_fits(page)
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
            found = page.evaluate("async () => (await axe.run()).violations")
            told = [f"{each['id']}: {one['html'][:200]}" for each in found for one in each["nodes"]]
            assert not told, (width, scheme, told)
            picture(page, f"{name}-{width}-{scheme}")


def test_a_name_can_not_look_like_another(page: Page, node: ConsoleNode, bucket: str) -> None:
    page.goto(f"{node.url}/#/buckets/{bucket}/files")
    expect(page.get_by_role("button", name="□gnp.exe")).to_be_visible()


def test_the_first_page_is_light(page: Page, node: ConsoleNode) -> None:
    page.goto(node.url)
    settled(page)
    sizes = page.evaluate(
        "performance.getEntriesByType('resource').map(e => [e.name, e.encodedBodySize])"
    )
    files = [size for name, size in sizes if "/static/" in name]
    assert len(files) > 5 and sum(files) <= FILES_BYTES, sizes


def test_a_bucket_from_its_making_to_its_end(page: Page, node: ConsoleNode, client: Client) -> None:
    page.goto(f"{node.url}/#/buckets")
    page.get_by_role("button", name="New space").click()
    page.get_by_label("Name").fill("my-site")
    page.get_by_role("button", name="Create").click()
    from_header_menu(page, "Space settings")
    tabs = page.get_by_role("navigation", name="my-site")
    tabs.get_by_role("link", name="Access").click()
    page.get_by_role("button", name="New key for this space").click()
    expect(page.get_by_role("dialog", name="The key “my-site” is ready")).to_be_visible()
    page.get_by_role("button", name="Done").click()
    owner = page.get_by_role("checkbox", name="Owner: my-site")
    expect(owner).not_to_be_checked()
    owner.check()
    tabs.get_by_role("link", name="Website").click()
    page.get_by_role("checkbox", name="Publish this space").check()
    page.get_by_label("Error document").fill("404.html")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_text("This box does not serve websites")).to_be_visible()
    expect(page.get_by_text("Saved").first).to_be_visible()
    tabs.get_by_role("link", name="Settings").click()
    page.get_by_label("Maximum size (GB)").fill("1.5")
    page.get_by_role("button", name="Save").first.click()
    page.get_by_placeholder("New alias").fill("www.example.org")
    page.get_by_role("button", name="Add", exact=True).click()
    expect(page.get_by_text("www.example.org")).to_be_visible()
    page.get_by_role("main").get_by_role("link", name="Advanced").click()
    rules = page.get_by_text("Remove incomplete uploads after 7 days.")
    expect(rules).to_have_count(1)  # A new bucket has this rule.
    page.get_by_role("button", name="Add a rule").click()
    page.get_by_role("radio", name="Incomplete uploads").check()
    page.get_by_role("radio", name="All files").check()
    page.get_by_label("Number of days", exact=True).fill("7")
    page.get_by_role("dialog").get_by_role("button", name="Add").click()
    expect(rules).to_have_count(2)
    page.get_by_role("link", name="Applications", exact=True).click()
    page.get_by_role("radio", name="Allow any website to read").check()
    with page.expect_response("**/v2/UpdateBucket*"):
        page.get_by_role("button", name="Save").last.click()
    info = client.ask("GET", "/v2/GetBucketInfo", globalAlias="my-site")
    assert info["quotas"] == {"maxSize": 1_500_000_000, "maxObjects": None}
    assert info["websiteConfig"]["errorDocument"] == "404.html"
    assert info["websiteCacheSeconds"] == 10
    assert info["globalAliases"] == ["my-site", "www.example.org"]
    assert info["keys"][0]["permissions"] == {
        "read": True,
        "write": True,
        "owner": True,
        "permanentDelete": False,
    }
    assert info["corsRules"][0]["AllowedOrigin"] == ["*"]
    assert info["lifecycleRules"][0]["AbortIncompleteMultipartUpload"] == {"DaysAfterInitiation": 7}
    page.get_by_role("link", name="General", exact=True).click()
    page.get_by_role("button", name="Delete this space").click()
    page.get_by_label("to confirm").fill("my-site")
    confirm(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_role("heading", name="All spaces", exact=True)).to_be_visible()
    expect(page.get_by_role("link", name="my-site")).to_have_count(0)


def test_keys_and_tokens(page: Page, node: ConsoleNode, client: Client) -> None:
    page.goto(f"{node.url}/#/keys")
    page.get_by_role("button", name="New access key").click()
    page.get_by_label("Name").fill("phone")
    page.get_by_label("Valid").select_option("30")
    page.get_by_role("button", name="Create").click()
    page.get_by_role("button", name="Show: Secret access key").click()
    secret = page.get_by_role("dialog").locator("code").nth(1).inner_text()
    page.get_by_role("button", name="Done").click()
    page.get_by_role("link", name="phone").click()
    expect(page.get_by_role("link", name="Open a space")).to_be_visible()
    page.get_by_role("checkbox", name="Can create spaces").check()
    expect(page.get_by_text("Saved")).to_be_visible()
    key = client.ask("GET", "/v2/GetKeyInfo", search="phone", showSecretKey="true")
    assert key["secretAccessKey"] == secret and key["permissions"]["createBucket"]
    assert key["expiration"] is not None
    page.get_by_role("button", name="Delete this key").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.goto(f"{node.url}/#/advanced/tokens")
    page.get_by_role("button", name="New token").click()
    page.get_by_label("Name").fill("grafana")
    page.get_by_role("dialog").locator("input[type=password]").fill(PASSWORD)
    page.get_by_role("button", name="Create").click()
    expect(page.get_by_role("dialog", name="The token “grafana” is ready")).to_be_visible()
    tokens = client.ask("GET", "/v2/ListAdminTokens")
    assert [token["scope"] for token in tokens if token["name"] == "grafana"] == [["Metrics"]]


def test_the_keyboard_is_enough(page: Page, node: ConsoleNode) -> None:
    page.goto(f"{node.url}/#/overview")
    settled(page)
    page.keyboard.press("Control+Home")
    page.locator("body").press("Tab")
    page.evaluate("document.activeElement.blur()")
    skip = page.get_by_role("link", name="Skip to content")
    skip.focus()
    page.keyboard.press("Enter")
    expect(page.locator("main")).to_be_focused()
    navigation(page).get_by_role("link", name="All spaces").focus()
    page.keyboard.press("Enter")
    button = page.get_by_role("button", name="New space")
    expect(button).to_be_visible()
    button.focus()
    page.keyboard.press("Enter")
    expect(page.get_by_label("Name")).to_be_focused()
    page.keyboard.type("by-keyboard")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="by-keyboard")).to_be_visible()
    page.go_back()
    settled(page)
    button.focus()
    page.keyboard.press("Enter")
    expect(page.get_by_label("Name")).to_be_focused()
    page.keyboard.press("Escape")
    expect(button).to_be_focused()


def test_french_and_dark_by_choice(page: Page, node: ConsoleNode) -> None:
    page.goto(f"{node.url}/#/settings/system")
    page.get_by_label("Theme").select_option("dark")
    background = "getComputedStyle(document.body).backgroundColor"
    assert page.evaluate(background) == "rgb(16, 21, 27)"
    page.get_by_label("Language").select_option("fr")
    expect(page.get_by_role("heading", name="Réglages")).to_be_visible()
    assert page.evaluate("document.documentElement.lang") == "fr"
    assert page.evaluate(background) == "rgb(16, 21, 27)"


def test_a_storage_limit_is_set_and_removed(page: Page, node: ConsoleNode) -> None:
    page.goto(f"{node.url}/#/nodes")
    shown = page.locator("dt:text-is('Storage limit') + dd")
    for typed, text in (("1.5", "1.5 GB"), ("", "None")):
        page.get_by_role("button", name="Storage limit").click()
        page.get_by_label("Limit (GB)").fill(typed)
        picture(page, "limit")
        page.get_by_role("button", name="Save").click()
        expect(shown).to_have_text(text)


def test_a_layout_is_seen_before_it_is_applied(
    watched: tuple[Page, Watched], node: ConsoleNode, client: Client
) -> None:
    page, seen = watched
    page.goto(f"{node.url}/#/nodes")
    expect(page.get_by_role("heading", name="Staged changes")).to_be_visible()
    page.get_by_role("button", name="Discard changes").click()
    expect(page.get_by_role("heading", name="Staged changes")).to_have_count(0)
    page.get_by_role("button", name="Edit").click()
    page.get_by_label("Location").fill("attic")
    page.get_by_label("Capacity (GB)").fill("50")
    page.locator(".picking").click()
    page.get_by_role("button", name="Stage change").click()
    expect(page.get_by_text("will change to: attic, 50 GB")).to_be_visible()
    expect(page.get_by_text("The capacities allow for 50 GB of files.")).to_be_visible()
    picture(page, "staged")
    for path in ("v0/layout/apply", "v1/layout/apply", "v2/ClusterLayoutSkipDeadNodes"):
        refused = client.call("POST", f"/{path}", b'{"version": 2}')
        assert (refused.status, refused.json["code"]) == (403, "AccessDenied"), path
    page.get_by_role("button", name="Apply these changes").click()
    dialog = page.get_by_role("dialog")
    seen.tolerated.append("403 (Forbidden)")
    for password in ("not the right one, été", PASSWORD):
        dialog.get_by_label("Password").fill(password)
        dialog.get_by_role("button", name="Apply").click()
        if password != PASSWORD:
            expect(dialog.get_by_role("alert")).to_be_visible()
            assert client.ask("GET", "/v2/GetClusterLayout")["version"] == 1
            picture(page, "apply")
    expect(page.get_by_role("heading", name="Staged changes")).to_have_count(0)
    role = client.ask("GET", "/v2/GetClusterLayout")["roles"][0]
    assert (role["zone"], role["capacity"]) == ("attic", 50 * 10**9)
    assert role["tags"][0].startswith("geo:")
