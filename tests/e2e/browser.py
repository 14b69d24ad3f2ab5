"""Opens pages in Debian's Chromium at the address that users see, `http://garage.local`.

Browsers treat loopback as a secure context but an ordinary host name as insecure, which changes
cookies, clipboard access and headers. The tests therefore use the host name, which only the browser
maps to loopback. A test fails on any error in the browser's console and on any request to a host
other than the node.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from playwright.sync_api import (
    Browser,
    BrowserContext,
    ConsoleMessage,
    Page,
    Playwright,
    Request,
    ViewportSize,
    expect,
)

from garage_lite.web.server_messages import messages_in, translations
from tests.support.host_network import stable_addresses

NAME: Final = "garage.local"
PASSWORD: Final = "correct horse battery"
"""The password of every console in the tests."""
SECONDS_MAX: Final = 30
"""Timeout for anything to appear. It is much longer than a busy machine needs."""
AXE: Final = Path(__file__).parent.parent / "clients/node/node_modules/axe-core/axe.min.js"
_TRANSITIONS_END: Final = """() => Promise.allSettled(
  document.getAnimations().filter(one => one instanceof CSSTransition).map(one => one.finished))"""
SCREENS: Final = os.environ.get("SCREENSHOTS")
"""Optional directory in which to save screenshots of the pages."""
WIDE: Final[ViewportSize] = {"width": 1280, "height": 900}
NARROW: Final[ViewportSize] = {"width": 360, "height": 740}

_DISABLED_FEATURES: Final = (
    # Each window would load the address bar's suggestions, which triples its CPU time.
    *("WebUIOmniboxPopup", "WebUIOmniboxAimPopup"),
    # This list replaces Playwright's. It needs these off to control the browser,
    *("AvoidUnnecessaryBeforeUnloadCheckSync", "AvoidCorsURLLoaderRestartOnRedirect"),
    *("DestroyProfileOnBrowserClose", "HttpsFirstBalancedModeAutoEnable", "HttpsUpgrades"),
    *("PaintHolding", "SuppressFullscreenFromUnfocusedView", "ThirdPartyStoragePartitioning"),
    # and these would try to reach other hosts.
    *("AimEnabled", "LensOverlay", "MediaRouter", "NetworkTimeServiceQuerying"),
    *("OptimizationHints", "PreconnectToSearch"),
)
_ARGUMENTS: Final = (
    "--no-sandbox",  # tests may run as root, which the sandbox does not allow
    "--disable-dev-shm-usage",
    "--disable-gpu",
    f"--disable-features={','.join(_DISABLED_FEATURES)}",
)
_LOOPBACK_NAMES: Final = {NAME: "127.0.0.1", f"*.{NAME}": "127.0.0.1"}

expect.set_options(timeout=SECONDS_MAX * 1000)


def launch(
    playwright: Playwright, names: dict[str, str] = _LOOPBACK_NAMES, program: str | None = None
) -> Browser:
    """Start a browser that resolves only `names`, each to its address."""
    rules = "".join(f"MAP {name} {address}, " for name, address in names.items())
    resolver = f"--host-resolver-rules={rules}MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
    program = program or shutil.which("chromium")
    assert program is not None
    return playwright.chromium.launch(executable_path=program, args=[*_ARGUMENTS, resolver])


class Watched:
    """Collects the errors from the pages of a browser context."""

    def __init__(self, context: BrowserContext) -> None:
        self.errors: list[str] = []
        self.tolerated: list[str] = []
        """Substrings of the error messages that a test provokes on purpose."""
        self.hosts = {NAME, "127.0.0.1"}
        """The hosts that pages may send requests to."""
        context.on("console", self._heard)
        context.on("weberror", lambda error: self.errors.append(str(error.error)))
        context.on("request", self._asked)

    def _heard(self, message: ConsoleMessage) -> None:
        url = message.location.get("url", "")
        # The icon loads after the page, when a test may already have stopped the node.
        if message.type == "error" and not ("net::ERR" in message.text and "/icon.svg" in url):
            self.errors.append(f"{message.text} ({url})")

    def _asked(self, request: Request) -> None:
        parts = urlsplit(request.url)
        own = parts.hostname in self.hosts or (parts.hostname or "").endswith(f".{NAME}")
        if parts.scheme not in ("data", "blob", "about") and not own:
            self.errors.append(f"a request leaves the node: {request.url}")

    def check(self) -> None:
        left = [e for e in self.errors if not any(part in e for part in self.tolerated)]
        assert not left, "\n".join(left)


@contextmanager
def opened(browser: Browser, **options: Any) -> Iterator[tuple[Page, Watched]]:
    """Open a page in a new context that is not logged in. `options` are passed to Playwright."""
    settings = {"viewport": WIDE, "locale": "en-GB", **options}
    with stable_addresses(), closing(browser.new_context(**settings)) as context:
        context.set_default_timeout(SECONDS_MAX * 1000)
        watched = Watched(context)
        yield context.new_page(), watched
        watched.check()


def prefer_lists(page: Page) -> None:
    """Open folders of photos as lists, as after the user has chosen that view."""
    page.add_init_script("if (location.host) localStorage['photos view'] ??= 'list'")


def confirm(within, button):
    """Type the password and press the button."""
    within.locator("[name=password]").fill(PASSWORD)
    within.get_by_role("button", name=button, exact=True).click()


def more_options(within):
    """Open "More options" in a dialog or on a page of the wizard, unless it is open."""
    summary = within.locator("summary", has_text=re.compile("More options|Plus d’options")).last
    if not summary.evaluate("summary => summary.parentElement.open"):
        summary.click()


def open_advanced(page):
    """Open the section "Advanced" on the page of a device or a person."""
    page.locator("main summary", has_text=re.compile("^(Advanced|Avancé)$")).click()


def picture(page: Page, name: str, *, full_page: bool = True) -> None:
    """Save a screenshot of the page if SCREENSHOTS is set."""
    if SCREENS is not None:
        Path(SCREENS).mkdir(parents=True, exist_ok=True)
        page.screenshot(path=f"{SCREENS}/{name}.png", full_page=full_page)


def check_accessible(page: Page) -> None:
    """Assert that axe finds no accessibility violation."""
    page.evaluate(AXE.read_text())
    # Wait for transitions between color schemes, whose intermediate contrast is irrelevant.
    page.evaluate(_TRANSITIONS_END)
    found = page.evaluate("async () => (await axe.run()).violations")
    told = [
        f"{each['id']}: {each['help']}: {node['html'][:200]} {node.get('failureSummary', '')[:300]}"
        for each in found
        for node in each["nodes"]
        if each["id"] != "label-content-name-mismatch" or not _label_is_its_text(page, node)
    ]
    assert not told, "\n".join(told)


def _label_is_its_text(page: Page, node: dict) -> bool:
    """A long file name is two boxes, so that its middle can be cut. axe sees a space there."""
    is_same = "link => link.querySelector('.entry-name')?.textContent === link.ariaLabel"
    return page.locator(node["target"][0]).evaluate(is_same)


def check_fits(page: Page) -> None:
    """Assert that the page does not scroll horizontally."""
    wide = page.evaluate("document.documentElement.scrollWidth - window.innerWidth")
    assert wide <= 0, f"{wide} px too wide"


def in_french(value: object) -> dict[str, object]:
    """Return a made-up response as the node would send it to a French page."""
    return {"serverTranslations": translations("fr", messages_in(value)), "value": value}
