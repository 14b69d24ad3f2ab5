"""Tests formats, the server's errors and the layout of the French console."""

import re

import pytest
from playwright.sync_api import expect

from garage_lite.web.i18n import translate
from tests.e2e.browser import picture
from tests.web.test_server_messages import EXAMPLES


def french(key):
    return translate("fr", key)


@pytest.fixture
def french_page(page, node):
    page.context.add_cookies([{"name": "gl_lang", "value": "fr", "url": node.url}])
    page.goto(f"{node.url}/#/buckets")
    page.reload()
    expect(page.get_by_role("button", name=french("buckets.create")).first).to_be_visible()
    return page


def test_messages_and_sizes_are_formatted(french_page):
    script = """async (messages) => {
      const { bytes, serverText } = await import("/static/texts.js");
      return [...messages.map(serverText), ...[0, 1, 2, 1500].map((size) => bytes(size))];
    }"""
    found = [text.replace("\xa0", " ") for text in french_page.evaluate(script, list(EXAMPLES))]
    assert found == [*EXAMPLES.values(), "0 octet", "1 octet", "2 octets", "1,5 ko"]


def test_a_bucket_on_a_phone(french_page, watched, node):
    page = french_page
    watched[1].tolerated = ["400 (Bad Request)"]
    node.cli("bucket", "create", "photos")
    node.cli("bucket", "set-quotas", "photos", "--max-size", "59433438412")
    page.set_viewport_size({"width": 360, "height": 740})
    page.goto(f"{node.url}/#/buckets")
    page.reload()
    page.get_by_role("link", name="photos").click()
    tab = page.locator(".tabs").get_by_role("link", name=french("bucket.settings"))
    expect(tab).to_be_in_viewport(ratio=1)
    tab.click()

    size = page.get_by_label(french("quotas.size"))
    expect(size).to_have_value("59,4")
    with page.expect_request(re.compile("/v2/UpdateBucket")) as sent:
        size.press("Enter")
    assert sent.value.post_data_json["quotas"]["maxSize"] == 59433438412

    alias = page.get_by_label(french("names.new"))
    alias.fill("10.0.0.1")
    alias.press("Enter")
    expect(page.get_by_text("il ne doit pas ressembler à une adresse IP")).to_be_visible()
    picture(page, "french-bucket-360")
