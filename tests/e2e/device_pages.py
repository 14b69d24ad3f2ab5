"""Steps through "Connect a device", and reads the setup page that follows it."""

import re

from playwright.sync_api import expect

from tests.e2e.browser import open_advanced

WAITING = "Waiting for the device to connect…"
CONNECTED = "The device has connected."
ARRIVED = "The first file has arrived."
_JSON = re.compile(r'[{\[]\s*"')
_QR_PATH = """async (text) => {
  const { Qr } = await import("/static/parts/qr.js");
  const { html, render } = await import("/static/view.js");
  const holder = document.createElement("div");
  render(html`<${Qr} text=${text} />`, holder);
  return holder.querySelector("path").getAttribute("d");
}"""


def connect(page, node, kind, owner, name, protocol=None):
    """Fill in the dialog for a member's device, wait for its setup page, and return its key."""
    page.goto(f"{node.url}/#/keys?connect=1")
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("radio", name=kind).check()
    if protocol:
        dialog.get_by_label("The app connects with").select_option(label=protocol)
    with page.expect_response(f"**/api/*?account={owner}"):
        dialog.get_by_label("Whose device is it?").select_option(owner)
    expect(dialog).to_contain_text(re.compile(f"in “{owner}-private”|all folders of this account"))
    dialog.get_by_label("Name").fill(name)
    dialog.get_by_role("button", name="Next").click()
    expect(page.get_by_role("heading", level=1)).to_have_text(f"Connect “{name}”")
    expect(page.locator(".app-values")).to_be_visible()
    key = node.asked(f"GetKeyInfo?id={page.url.split('/')[-2]}&showSecretKey=true")
    assert (key["name"], key["account"]) == (name, owner)
    assert key["secretAccessKey"] not in page.content()
    return key


def shown_values(page):
    """Reveal the secret, which must be hidden at first, and return the values by their labels."""
    values = page.locator(".app-values")
    expect(values.get_by_text("•")).to_have_count(1)
    values.get_by_role("button", name="Show").click()
    expect(values.get_by_text("•")).to_have_count(0)
    labels, texts = (values.locator(part).all_inner_texts() for part in ("dt", "dd"))
    return dict(zip(labels, map(str.strip, texts), strict=True))


def check_qr_code(page, values):
    """Assert that the code is in view, and is the one that the values' lines encode to."""
    code = page.locator("svg.qr")
    expect(code).to_be_in_viewport(ratio=1)
    text = "\n".join(f"{label}: {value}" for label, value in values.items())
    assert code.locator("path").get_attribute("d") == page.evaluate(_QR_PATH, text), text


def check_json_is_under_advanced(page):
    assert not _JSON.search(page.locator("main").text_content())
    expect(page.locator("main :is(pre, textarea)")).to_have_count(0)
    open_advanced(page)
    expect(page.locator("main pre")).to_contain_text('"Statement"')


def check_progress(page, log_in, send_a_file):
    """Assert that the line follows what the device does, without a reload."""
    line = page.locator(".device-progress").get_by_role("status")

    def check_stays(text):
        expect(line).to_contain_text(text)
        for _ in range(2):  # The second request is sent after the first one's answer is shown.
            page.wait_for_event("requestfinished", lambda each: "/devices/progress" in each.url)
        assert line.inner_text().strip().startswith(text)

    check_stays(WAITING)
    log_in()
    check_stays(CONNECTED)
    expect(page.get_by_role("link", name="Open its folder")).to_have_count(0)
    send_a_file()
    expect(line).to_have_text(ARRIVED)
