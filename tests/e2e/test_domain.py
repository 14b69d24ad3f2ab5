"""Goes from the console to certificates from Pebble, and fetches an object over HTTPS."""

from __future__ import annotations

import shutil
from urllib.parse import urlencode, urlsplit

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import NARROW, PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.services.certificates.pebble import DOMAIN, Pebble, PublicNode, fetch, is_listening
from tests.support.requirements import require_programs

ORDER_MS = 120_000


class Box(PublicNode, ConsoleNode):
    def __init__(self, directory):
        super().__init__(directory, console=True)
        line = f"[https]\npublic_port = {self.https_port}\n"
        self.config.write_text(self.config.read_text().replace("[https]\n", line))

    def public(self, name=DOMAIN):
        return f"https://{name}:{self.https_port}"

    def visit(self, url, root, method="GET", body=None, **headers):
        parts = urlsplit(url)
        target = url.removeprefix(f"https://{parts.netloc}") or "/"
        connection = self.secure(parts.hostname, root)
        return fetch(connection, method, target, body, {"Host": parts.netloc, **headers})


@pytest.fixture
def box(tmp_path, monkeypatch):
    require_programs("lego", "pebble")
    monkeypatch.setenv("GARAGE_LITE_LEGO", shutil.which("lego"))
    with Box(tmp_path).running() as node:
        node.show_page("blog", b"<h1>Our garden</h1>")
        yield node


def test_from_the_console_to_an_object_over_https(browser, box, tmp_path):
    with Pebble(tmp_path, box.http_port) as ca, opened(browser) as (page, watched):
        watched.tolerated.append("CheckDomain")
        page.context.add_cookies([{"name": "gl_s", "value": box.claim(), "url": box.url}])
        page.goto(f"{box.url}/#/settings/network")
        page.locator("section", has_text="Domain and HTTPS").get_by_role("link").click()
        check_domains(page, box)
        request_certificates(page, ca)
        share_and_visit(page, box, ca)
        open_the_console(page, box, ca)
        use_a_proxy_instead(page, box)


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def check_domains(page, box):
    for typed, text in (
        ("192.0.2.1", "is an IP address"),
        ("Bücher.test", "xn--bcher-kva.test has no A or AAAA record"),
        (f" HTTPS://*.{DOMAIN.upper()}./ ", f"{DOMAIN} points to 127.0.0.1, a private address"),
    ):
        page.get_by_label("Domain", exact=True).fill(typed)
        press(page, "Check the domain")
        expect(page.get_by_text(text)).to_be_visible()
    assert box.admin("GetHttpsStatus")["settings"] is None and not is_listening(box.https_port)
    page.get_by_label("Through your DNS provider").check()
    press(page, "Check the domain")
    # Loopback is not among the machine's addresses, so only a token can have shown this.
    expect(page.get_by_text("points to this box’s private address")).to_be_visible()


def request_certificates(page, ca):
    page.get_by_label("Email address").fill("me@example.org")
    page.get_by_label("DNS provider", exact=True).select_option("httpreq")
    expect(page.get_by_role("option", name="Hetzner")).to_have_count(0)
    page.get_by_label("HTTPREQ_ENDPOINT").fill(ca.dns_api)
    page.get_by_text("Advanced settings").click()
    page.get_by_label("ACME directory URL").fill(ca.url)
    page.get_by_label("Root certificate").fill(ca.ca_file.read_text())
    page.get_by_label("DNS resolver").fill(f"127.0.0.1:{ca.dns}")
    page.get_by_label("Wait until all name servers").uncheck()
    page.get_by_label("I accept the certificate authority").check()
    check_accessible(page)
    picture(page, "domain-setup")
    press(page, "Get certificates")
    expect(page.get_by_text("Failed", exact=True)).to_have_count(2, timeout=ORDER_MS)
    picture(page, "domain-failed")
    ca.start()
    press(page, "Retry now")
    expect(page.get_by_text("Valid", exact=True)).to_have_count(2, timeout=ORDER_MS)
    expect(page.get_by_text("Expires on")).to_have_count(2)
    check_accessible(page)
    picture(page, "domain-valid")


def share_and_visit(page, box, ca):
    bucket = box.admin("GetBucketInfo?globalAlias=blog")["id"]
    site = box.public(f"blog.{DOMAIN}")
    page.goto(f"{box.url}/#/buckets/{bucket}/website")
    expect(page.get_by_role("link", name=site)).to_have_attribute("href", site)
    picture(page, "domain-website")
    assert site in box.cli("bucket", "info", "blog")
    page.goto(f"{box.url}/#/buckets/{bucket}/files")
    page.get_by_role("button", name="index.html", exact=True).click()
    press(page.get_by_role("dialog"), "Share")
    press(page, "Create link")
    link = page.locator("dialog code", has_text="/_s/").inner_text()
    assert link.startswith(f"{box.public()}/_s/")
    for url in (link, site):
        status, _, body = box.visit(url, ca.root)
        assert (status, body) == (200, b"<h1>Our garden</h1>")


def open_the_console(page, box, ca):
    url = box.public(f"console.{DOMAIN}")
    page.goto(f"{box.url}/#/settings/domain")
    switch = page.get_by_role("checkbox", name="Open the console to the internet")
    expect(switch).not_to_be_checked()
    assert box.visit(f"{url}/login", ca.root)[0] == 404
    switch.click()
    press(page, "Open the console")
    expect(page.get_by_role("link", name=url)).to_be_visible()
    form = urlencode({"password": PASSWORD})
    status, headers, _ = box.visit(f"{url}/login", ca.root, "POST", form, Origin=url)
    assert status == 303 and "; Secure" in headers["Set-Cookie"]
    site = box.public(f"blog.{DOMAIN}")
    assert box.visit(f"{url}/login", ca.root, "POST", form, Origin=site)[0] == 403
    assert box.ask("/login", {"Host": urlsplit(url).netloc})[0] == 421
    expect(switch).to_be_checked()
    switch.click()
    expect(switch).not_to_be_checked()
    assert box.visit(f"{url}/login", ca.root)[0] == 404


def use_a_proxy_instead(page, box):
    page.set_viewport_size(NARROW)
    check_fits(page)
    press(page, "Remove the domain")
    press(page, "Remove")
    expect(page.get_by_role("heading", name="1. Check your domain")).to_be_visible()
    assert box.admin("GetPublicAddresses")["s3Url"] is None
    press(page, "Set the address")
    page.get_by_role("textbox", name="S3 address away from home").fill("S3.Example.org:443/")
    press(page, "Save")
    expect(page.get_by_text("https://s3.example.org", exact=True)).to_be_visible()
    (info,) = box.admin("GetNodeInfo?node=self")["success"].values()
    assert info["connectionParameters"]["s3Endpoint"] == "https://s3.example.org"
