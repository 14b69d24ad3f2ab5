"""Tests formats, the server's errors and the layout of the French console."""

import json
import re

import pytest
from playwright.sync_api import expect

from garage_lite.core.text.message import said
from garage_lite.web.i18n import translate
from tests.e2e.browser import in_french, picture
from tests.e2e.files_page import choose, header
from tests.web.message_examples import EXAMPLES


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
    script = """async () => {
      const { request } = await import("/static/api.js");
      const { bytes, serverText } = await import("/static/texts.js");
      const { errors } = await request("/api/examples");
      return [...errors.map(serverText), ...[0, 1, 2, 1500].map((size) => bytes(size))];
    }"""
    examples = in_french({"errors": list(EXAMPLES)})
    french_page.route("**/api/examples", lambda route: route.fulfill(json=examples))
    found = [text.replace("\xa0", " ") for text in french_page.evaluate(script)]
    assert found == [*EXAMPLES.values(), "0 octet", "1 octet", "2 octets", "1,5 ko"]


def test_a_name_that_equals_a_message_is_kept(french_page, node):
    name = "The node is shutting down."
    node.create_key(name)
    french_page.goto(f"{node.url}/#/keys")
    expect(french_page.get_by_role("link", name=name)).to_be_visible()


def test_an_error_is_translated_by_its_code(french_page, watched):
    watched[1].tolerated = ["404 (Not Found)"]
    script = """async () => {
      const { request } = await import("/static/api.js");
      return request("/api/sessions/none", { method: "DELETE" }).catch((error) => error.text);
    }"""
    assert french_page.evaluate(script) == "Cette session n’existe pas."


def test_the_end_of_a_retention_is_formatted(french_page):
    mode, until = "compliance", "2031-06-15T12:00:00.000Z"
    locked = said(
        t"Access Denied because the version is protected by Object Lock in {mode:message} mode"
        t" until {until}."
    )
    error = in_french({"code": "AccessDenied", "message": locked})
    script = 'async (text) => (await import("/static/api.js")).responseError(403, text).text'
    found = french_page.evaluate(script, json.dumps(error))
    assert re.search(r"en mode conformité jusqu.au 1[56] juin 2031", found), found


def test_a_failed_test_alert_is_translated(french_page, node):
    """The node's answers are replaced, so that no alert is sent."""
    page = french_page
    settings = {"webhook": {"host": "nas"}, "mail": None, "awaySeconds": 300}
    host = "nas"
    sent = [{"by": "webhook", "error": said(t"{host} does not respond.")}]
    page.route("**/v2/GetAlertSettings", lambda route: route.fulfill(json=settings))
    page.route("**/v2/SendTestAlert", lambda route: route.fulfill(json=in_french(sent)))
    page.goto(f"{node.url}/#/settings/alerts")
    page.get_by_role("button", name=french("alerts.test")).click()
    expect(page.get_by_text("nas ne répond pas.")).to_be_visible()


def test_a_bucket_on_a_phone(french_page, watched, node):
    page = french_page
    watched[1].tolerated = ["400 (Bad Request)"]
    node.cli("bucket", "create", "photos")
    node.cli("bucket", "set-quotas", "photos", "--max-size", "59433438412")
    page.set_viewport_size({"width": 360, "height": 740})
    page.goto(f"{node.url}/#/buckets")
    page.reload()
    page.get_by_role("link", name="photos").click()
    header(page).get_by_role("button", name=french("browser.tools")).click()
    choose(page, french("bucket.open_settings"))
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

    node.create_key("application-with_a_long_name")
    page.locator(".tabs").get_by_role("link", name=french("bucket.access")).click()
    permissions = page.get_by_role("region", name=french("bucket.access"), exact=True)
    expect(permissions.get_by_role("link", name="with_a_long_name")).to_be_visible()
    expect(page.locator(".toast.bad")).to_have_count(0)
    picture(page, "french-access-360")
    assert permissions.evaluate("(table) => table.scrollWidth <= table.clientWidth")
