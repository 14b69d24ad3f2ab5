"""Tests that a member reads "box" and "space" on every screen, and in the server's messages."""

import re

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import opened
from tests.e2e.client import Client
from tests.support.waiting import until

WORD = re.compile(r".{0,40}\b(?:bucket|node|nœud)s?\b.{0,40}", re.I)
_READABLE = """() => [document.title, document.body.textContent,
  ...[...document.querySelectorAll("*")].flatMap((each) =>
    ["title", "aria-label", "placeholder", "alt"].map((name) => each.getAttribute(name)))].join()"""
_UPLOAD = """async (bucket) => {
  const { request } = await import("/static/api.js");
  const { serverText } = await import("/static/texts.js");
  const upload = { method: "PUT", query: { key: "large" }, body: new Blob(["x".repeat(5000)]) };
  const error = await request(`/api/objects/${bucket}/content`, upload).catch((each) => each);
  return [error.message, serverText(error.message)];
}"""


@pytest.fixture(scope="module", params=["en", "fr"])
def language(request):
    return request.param


@pytest.fixture(scope="module")
def own(browser, node, language):
    """The page of a member who owns one bucket, and has a folder in another and a key."""
    client, name = Client(node), f"zoe-{language}"
    invitation = node.asked("CreateAccount", {"name": name})
    for access, folder in (("owner", ""), ("write", "Holiday/")):
        at = client.bucket(f"{access}-{language}")
        bucket = {"bucketId": at.rpartition("/")[2]}
        node.asked("SetBucketVersioning", bucket | {"enabled": True})
        client.call("PUT", f"{at}/content", b"x", key=f"{folder}note.txt")
        node.asked(
            "AllowBucketAccount", bucket | {"name": name, "folder": folder, "access": access}
        )
    node.asked("CreateKey", {"name": "phone", "account": name})
    with opened(browser, locale=language) as (page, watched):
        page.goto(node.url + invitation["invitation"]["path"])
        for field in page.locator("[type=password]").all():
            field.fill("four quiet rivers")
        page.keyboard.press("Enter")
        expect(page.locator(".row-link")).to_have_text(["Holiday", f"owner-{language}"])
        page.watched = watched
        page.pending = set()  # A dialog opens when its scripts have loaded.
        page.on("request", lambda each: each.resource_type == "script" and page.pending.add(each))
        for end in ("requestfinished", "requestfailed"):
            page.on(end, lambda each: page.pending.discard(each))
        yield page


def check(page):
    page.wait_for_timeout(300)
    until(lambda: not page.pending, sleep=lambda seconds: page.wait_for_timeout(1000 * seconds))
    page.evaluate("new Promise((drawn) => requestAnimationFrame(() => setTimeout(drawn, 100)))")
    expect(page.locator(".spinner")).to_have_count(0)
    assert not WORD.findall(page.evaluate(_READABLE)), page.url


def linked_routes(page):
    return {*page.locator("a[href^='#/']").evaluate_all("all => all.map((a) => a.hash)")}


def close(page):
    page.keyboard.press("Escape")
    expect(page.locator("dialog")).to_have_count(0)


def read_and_leave(page):
    """Check what a click has opened or done, and take it back. Return the number of dialogs."""
    check(page)
    dialogs = page.locator("dialog:not(.menu)").count()
    close(page)
    if page.locator(".toast-undo").count():
        page.locator(".toast-undo").click()
        check(page)
    return dialogs


def try_button(page, button, tried):
    """Press a button, and the items of its menu that are not in `tried`.

    Return the number of dialogs that opened, and the routes in the menu.
    """
    has_menu = button.get_attribute("aria-haspopup") == "menu"
    button.click()
    if not has_menu:
        return read_and_leave(page), set()
    expect(page.get_by_role("menu")).to_be_visible()
    check(page)
    items = page.locator("button[role=menuitem]:visible")
    names, routes, dialogs = items.all_inner_texts(), linked_routes(page), 0
    close(page)
    for name in [each for each in names if each not in tried]:
        tried.add(name)
        button.click()
        items.get_by_text(name, exact=True).click()
        dialogs += read_and_leave(page)
    return dialogs, routes


def test_every_linked_screen_and_its_dialogs(own, node):
    routes, dialogs = ["#/buckets"], 0
    buttons = own.locator("main :is(button:enabled, [role=button]):not(form *, dialog *):visible")
    for route in routes:
        own.goto(f"{node.url}/{route}")
        check(own)
        links, tried, index = linked_routes(own), set(), 0
        # A button may redraw the page, so the next one is looked up afterwards.
        while not own.locator("dialog").count() and index < buttons.count():
            opened_dialogs, in_menu = try_button(own, buttons.nth(index), tried)
            dialogs, links, index = dialogs + opened_dialogs, links | in_menu, index + 1
        routes += sorted(links - {*routes})
    assert len(routes) >= 14 and dialogs >= 14, (routes, dialogs)


def test_the_menu_of_the_navigation(own, node):
    own.goto(f"{node.url}/#/buckets")
    own.locator(".side-more").click()
    expect(own.get_by_role("menu")).to_be_visible()
    read_and_leave(own)


def test_a_refusal_of_the_server_is_reworded_only_for_display(own, node, language):
    """tests/web/test_console_wording.py checks the wording of all other messages."""
    bucket = node.asked(f"GetBucketInfo?globalAlias=owner-{language}")["id"]
    node.asked(f"UpdateBucket?id={bucket}", {"quotas": {"maxSize": 1000}})
    own.watched.tolerated.append("/content?key=large")
    sent, shown = own.evaluate(_UPLOAD, bucket)
    assert "the bucket's quota" in sent and "`garage-lite bucket set-quotas`" in sent
    assert {"en": "the space's quota", "fr": "le quota de l’espace"}[language] in shown
    assert not WORD.search(shown) and "garage-lite" not in shown


def test_a_name_keeps_its_words(own):
    rename = """async () => (await import("/static/texts.js"))
      .t("browser.rename_one", { name: "the bucket list" })"""
    assert "the bucket list" in own.evaluate(rename)
