"""Tests an unclaimed appliance on a network with people who must not be able to claim it."""

from __future__ import annotations

import http.client
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD, opened, picture


@pytest.fixture
def box(tmp_path: Path) -> Iterator[Appliance]:
    """Provide a running, unclaimed appliance."""
    found = Appliance(tmp_path)
    (found.card / "garage-lite.toml").write_text('setup_code = "4hj8 2wxy"\n')
    with found.running(lay_out=False):
        yield found


def answer(
    box: Appliance, method: str, path: str, body: str = "", **headers: str
) -> tuple[int, str]:
    """Send a request with a browser's headers, and return the response status and text.

    `headers` adds or overrides headers, with "_" in place of "-".
    """
    connection = http.client.HTTPConnection("127.0.0.1", box.console_port, timeout=60)
    sent = {
        "Host": f"garage.local:{box.console_port}",
        "Origin": box.url,
        "Content-Type": "application/x-www-form-urlencoded",
        **{name.replace("_", "-"): value for name, value in headers.items()},
    }
    with closing(connection):
        connection.request(method, path, body, sent)
        got = connection.getresponse()
        return got.status, got.read().decode()


def claim(page: Page, code: str, password: str = PASSWORD) -> None:
    page.get_by_label("Setup code").fill(code)
    page.get_by_label("New password", exact=True).fill(password)
    page.get_by_role("button", name="Start").click()


def test_nothing_else_is_open(box: Appliance) -> None:
    for path in ("/v2/GetClusterStatus", "/metrics", "/health"):
        assert answer(box, "GET", path)[0] == 503
    for path in ("/setup/storage", "/setup/done", "/api/session", "/"):
        assert answer(box, "GET", path)[0] in (303, 401)
    code = box.setup_code()
    assert code == "4HJ8-2WXY", "as its owner chose while flashing the card"
    for path in ("/setup", "/login", "/static/claim.js", "/manual/guide/setup"):
        status, text = answer(box, "GET", path)
        assert status in (200, 303) and code not in text


def test_only_neighbours_without_a_proxy_may_claim(box: Appliance) -> None:
    fields = urlencode({"code": box.setup_code(), "password": PASSWORD})
    for header in ("X_Forwarded_For", "Forwarded", "X_Forwarded_Host"):
        status, text = answer(box, "POST", "/setup/claim", fields, **{header: "192.168.1.5"})
        assert status == 403 and "its local network" in text
    assert answer(box, "POST", "/setup/claim", fields, Host="evil.example")[0] == 421
    assert answer(box, "POST", "/setup/claim", fields, Origin="http://evil.example")[0] == 403


def test_a_weak_password_is_refused_and_the_code_kept(browser: Browser, box: Appliance) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        page.goto(box.url)
        claim(page, box.setup_code(), "garage2026")
        expect(page.get_by_role("alert")).to_contain_text("This password is too common")
        expect(page.get_by_label("Setup code")).to_have_value(box.setup_code())
        assert "garage2026" not in page.url


def test_ten_wrong_codes_make_a_visible_pause(browser: Browser, box: Appliance) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = ["403 (Forbidden)", "429 (Too Many Requests)"]
        page.goto(box.url)
        claim(page, "AAAA-AAAA")
        expect(page.get_by_role("alert")).to_contain_text("You have 9 attempts left")
        wrong = urlencode({"code": "AAAA-AAAB", "password": PASSWORD})
        statuses = [answer(box, "POST", "/setup/claim", wrong)[0] for _ in range(9)]
        assert statuses == [403] * 8 + [429]
        right = urlencode({"code": box.setup_code(), "password": PASSWORD})
        assert answer(box, "POST", "/setup/claim", right)[0] == 429
        claim(page, box.setup_code())
        expect(page.get_by_role("alert")).to_contain_text("You can try again in 9:")
        expect(page.get_by_role("button", name="Start")).to_be_disabled()
        picture(page, "claim-pause")


def test_the_second_claimer_is_told(browser: Browser, box: Appliance) -> None:
    with opened(browser) as (late, watched), opened(browser) as (page, _):
        watched.tolerated = ["409 (Conflict)"]
        late.goto(box.url)
        page.goto(box.url)
        code = box.setup_code()
        claim(page, code)
        expect(page).to_have_url(f"{box.url}/setup/storage", timeout=30_000)
        claim(late, code)
        expect(late.get_by_role("heading", level=1)).to_contain_text("Someone else", timeout=30_000)


def test_a_forgotten_password_is_replaced_at_the_box(browser: Browser, box: Appliance) -> None:
    box.set_up(finish=True)
    state = ("--directory", str(box.directory / "state"))
    code = box.command("reset-admin", *state).split()[-1]
    with opened(browser) as (page, _):
        page.goto(f"{box.url}/login")
        expect(page.get_by_role("heading", level=1)).to_have_text("Set a password for this box")
        expect(page.get_by_text("are not affected")).to_be_visible()
        claim(page, code, "another good password")
        expect(page.get_by_role("heading", level=1)).to_have_text("first")
