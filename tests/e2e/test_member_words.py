"""Tests that a member never reads the word "bucket", which French uses too."""

import json
import re

import pytest
from playwright.sync_api import expect

from garage_lite.web.i18n import DIRECTORY, texts
from tests.e2e.browser import opened
from tests.e2e.client import Client
from tests.support.waiting import until

WORD = re.compile(r"(?<![{\w-])buckets?\b(?![}-])", re.I)
"""It leaves out placeholders and names such as my-bucket."""
_READABLE = """() => [document.title, document.body.textContent,
  ...[...document.querySelectorAll("*")].flatMap((each) =>
    ["title", "aria-label", "placeholder", "alt"].map((name) => each.getAttribute(name)))].join()"""
_TRANSLATE = """async ([name, inputs]) => {
  const texts = await import("/static/texts.js");
  await texts.loadPanelTexts();
  return inputs.map((each) => texts[name](each, { name: "the bucket list" }));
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
    with opened(browser, locale=language) as (page, _):
        page.goto(node.url + invitation["invitation"]["path"])
        for field in page.locator("[type=password]").all():
            field.fill("four quiet rivers")
        page.keyboard.press("Enter")
        expect(page.locator(".row-link")).to_have_text(["Holiday", f"owner-{language}"])
        page.pending = set()  # A dialog opens when its scripts have loaded.
        page.on("request", lambda each: each.resource_type == "script" and page.pending.add(each))
        page.on("requestfinished", lambda each: page.pending.discard(each))
        yield page


def check(page):
    page.wait_for_timeout(300)
    until(lambda: not page.pending, sleep=lambda seconds: page.wait_for_timeout(1000 * seconds))
    page.evaluate("new Promise((drawn) => requestAnimationFrame(() => setTimeout(drawn, 100)))")
    expect(page.locator(".spinner")).to_have_count(0)
    assert not re.findall(".{0,40}bucket.{0,40}", page.evaluate(_READABLE), re.I), page.url


def test_every_linked_screen_and_its_dialogs(own, node):
    routes, dialogs = ["#/buckets"], 0
    for route in routes:
        own.goto(f"{node.url}/{route}")
        check(own)
        links = own.locator("a[href^='#/']").evaluate_all("all => all.map((a) => a.hash)")
        routes += sorted({*links} - {*routes})
        buttons = own.locator("main button:not(form *, dialog *):enabled")
        for button in [] if own.locator("dialog").count() else buttons.element_handles():
            if button.is_visible():
                button.click()
                check(own)
                dialogs += own.locator("dialog").count()
                own.keyboard.press("Escape")
                expect(own.locator("dialog")).to_have_count(0)
    assert len(routes) >= 14 and dialogs >= 14, (routes, dialogs)


def test_every_text_and_server_message(own, language):
    """A walk can't provoke every toast and error, so this translates all that there are."""
    keys = [key for key in texts(language) if not key.startswith(("logged.", "action."))]
    shown = own.evaluate(_TRANSLATE, ["t", keys])  # The audit log and remedies are not for members.
    assert [each for each in shown if WORD.search(each.replace("the bucket list", ""))] == []
    catalog = json.loads((DIRECTORY / "server/fr.json").read_text())
    codes = json.loads((DIRECTORY / "server/fr-codes.json").read_text())
    messages = [*catalog] if language == "en" else [*catalog.values(), *codes.values()]
    # The server appends advice to the sentence that names the cause.
    shown = own.evaluate(_TRANSLATE, ["serverText", [f"No. {each}" for each in messages]])
    assert [each for each in shown if WORD.search(each)] == []


def test_the_grammar_is_right_and_names_stay(own, language):
    expected = {
        "en": {"The bucket's quota. Buckets": "The space's quota. Spaces"},
        "fr": {"Le bucket, du bucket, ce bucket.": "L’espace, de l’espace, cet espace."},
    }[language] | {name: name for name in ("my-bucket", "bucket.jpg", "a/bucket", "“a bucket b”")}
    assert own.evaluate(_TRANSLATE, ["serverText", [*expected]]) == [*expected.values()]
    assert "the bucket list" in own.evaluate(_TRANSLATE, ["t", ["browser.rename_one"]])[0]
