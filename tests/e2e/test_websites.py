"""Visits a single-page application in a browser, and switches it on and off in the console."""

from contextlib import closing

from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import NAME, check_accessible, check_fits, picture
from tests.e2e.files_page import from_header_menu
from tests.support.process import free_ports

FILES = {
    "index.html": b"""<!doctype html><link rel=icon href="data:,"><link rel=stylesheet href=/a.css>
        <h1></h1><script src=/a.js></script><script type=module src=/b.mjs></script>""",
    "a.css": b"h1 { color: rgb(1, 2, 3) }",
    "a.js": b"document.querySelector('h1').append('script')",
    "b.mjs": b"""import words from '/c.json' with { type: 'json' };
        await WebAssembly.instantiateStreaming(fetch('/d.wasm'));
        document.querySelector('h1').append(words)""",
    "c.json": b'" and module"',
    "d.wasm": b"\0asm\1\0\0\0",
}
TO_FRAGMENT = {
    "Condition": {"HttpErrorCodeReturnedEquals": "404"},
    "Redirect": {"ReplaceKeyPrefixWith": "#/"},
}
SCREENS = {"desktop": (1280, 800), "phone": (390, 844), "landscape": (844, 390)}


def test_a_single_page_application_without_types(page, node):
    (port,) = free_ports(1)
    node.stop()
    with node.config.open("a") as config:
        config.write(f'[s3_web]\nbind_addr = "127.0.0.1:{port}"\nroot_domain = ".{NAME}"\n')
    node.start()
    with closing(boto_client(Site(node.endpoint, node.create_key("app")))) as s3:
        s3.create_bucket(Bucket="app")
        for key, content in FILES.items():
            kind = "text/html" if key == "index.html" else "application/octet-stream"
            s3.put_object(Bucket="app", Key=key, Body=content, ContentType=kind)
        website = {"IndexDocument": {"Suffix": "index.html"}, "RoutingRules": [TO_FRAGMENT]}
        s3.put_bucket_website(Bucket="app", WebsiteConfiguration=website)
    site = f"http://app.{NAME}:{port}"
    switch = page.get_by_role("checkbox", name="Single-page application")

    def visit(expected):
        page.goto(f"{site}/profile?a=1")
        expect(page.get_by_role("heading")).to_have_text("script and module")
        expect(page.get_by_role("heading")).to_have_css("color", "rgb(1, 2, 3)")
        assert page.url == site + expected
        page.goto(f"{node.url}/#/buckets")
        page.get_by_role("main").get_by_role("link", name="app", exact=True).click()
        from_header_menu(page, "Space settings")
        page.get_by_role("link", name="Website", exact=True).click()
        expect(page.get_by_text("1 redirect rule that was set outside")).to_be_visible()

    def save():
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_text("Saved").first).to_be_visible()

    visit("/?a=1#/profile")
    switch.check()
    save()
    visit("/profile?a=1")
    expect(switch).to_be_checked()
    check_accessible(page)
    for name, (width, height) in SCREENS.items():
        page.set_viewport_size({"width": width, "height": height})
        check_fits(page)
        picture(page, f"website-{name}")
    page.set_viewport_size({"width": 1280, "height": 800})
    switch.uncheck()
    save()
    visit("/?a=1#/profile")
    node.cli("bucket", "website", "--single-page", "app")
    save()  # The form is older than that command.
    expect(switch).to_be_checked()
    assert "single-page application:" in node.cli("bucket", "website", "--allow", "app")
