"""Tests attacks on a logged-in user by a hostile page, or by a website on the node itself."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.e2e.browser import NAME, PASSWORD, Watched, opened
from tests.e2e.conftest import ConsoleNode
from tests.support.process import free_ports

HOSTILE = b"<!doctype html><title>A harmless page</title><h1>Kittens</h1>"
ATTACK = """
async (console) => {
  const sent = { method: "POST", credentials: "include" };
  const json = { "Content-Type": "application/json" };
  const tried = [
    fetch(`${console}/v2/CreateKey`, { ...sent, headers: json, body: '{"name":"stolen"}' }),
    fetch(`${console}/v2/CreateKey`, { ...sent, mode: "no-cors", body: '{"name":"stolen"}' }),
    fetch(`${console}/v2/ListKeys`, { credentials: "include" }),
    fetch(`${console}/api/sessions`, { credentials: "include" }),
  ];
  const told = async (answer) => `${answer.type} ${await answer.text()}`;
  return Promise.all(tried.map((each) => each.then(told).catch(() => "refused")));
}
"""


@pytest.fixture(name="node", scope="module")
def node_with_hostile_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleNode]:
    """Provide a node that serves a website on another port, under the console's domain."""
    directory: Path = tmp_path_factory.mktemp("node")
    found = ConsoleNode(directory)
    (found.web_port,) = free_ports(1)
    with found.config.open("a") as config:
        config.write(f'[s3_web]\nbind_addr = "127.0.0.1:{found.web_port}"\n')
        config.write(f'root_domain = ".{NAME}"\n')
    with found.running():
        found.claim()
        found.show_page("kittens", HOSTILE)
        yield found


def keys(page: Page) -> list[str]:
    names: list[str] = page.evaluate(
        "fetch('/v2/ListKeys').then(r => r.json()).then(all => all.map(each => each.name))"
    )
    return names


def test_a_website_on_the_next_port_reaches_nothing(
    watched: tuple[Page, Watched], node: ConsoleNode
) -> None:
    page, seen = watched
    seen.tolerated = ["CORS policy", "ERR_FAILED", "403 (Forbidden)", "Failed to load resource"]
    page.goto(f"{node.url}/login")
    before = keys(page)
    page.goto(f"http://kittens.{NAME}:{node.web_port}/")
    expect(page.get_by_role("heading")).to_have_text("Kittens")
    assert page.evaluate(ATTACK, node.url) == ["refused"] * 4
    page.goto(f"{node.url}/login")
    assert keys(page) == before


def test_no_page_frames_the_console(watched: tuple[Page, Watched], node: ConsoleNode) -> None:
    page, seen = watched
    refusals = ("frame-ancestors", "X-Frame-Options", "ERR_BLOCKED_BY_RESPONSE")
    seen.tolerated = [*refusals, "/favicon.ico"]  # the website has no favicon
    page.goto(f"http://kittens.{NAME}:{node.web_port}/")
    page.evaluate(
        """async (url) => {
          const frame = document.createElement("iframe");
          frame.src = url;
          const loaded = new Promise((resolve) => (frame.onload = resolve));
          document.body.append(frame);
          await loaded;
        }""",
        f"{node.url}/login",
    )
    (framed,) = page.frames[1:]
    assert framed.url.startswith("chrome-error:")


def test_a_planted_session_is_not_taken_up(browser: Browser, node: ConsoleNode) -> None:
    planted = "ab" * 32
    with opened(browser) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": planted, "url": node.url}])
        page.goto(f"{node.url}/login")
        page.get_by_label("Password", exact=True).fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        expect(page).to_have_url(f"{node.url}/", timeout=30_000)
        (cookie,) = (each for each in page.context.cookies() if each["name"] == "gl_s")
        assert cookie["value"] != planted
        assert cookie["httpOnly"] and cookie["sameSite"] == "Strict"
    with opened(browser) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": planted, "url": node.url}])
        page.goto(node.url)
        expect(page).to_have_url(f"{node.url}/login")


def test_a_foreign_name_for_this_machine_gets_nothing(node: ConsoleNode, page: Page) -> None:
    """Simulates DNS rebinding, after which the browser sends the attacker's host name."""
    cookies = {"Cookie": f"gl_s={node.log_in()}", "Host": "evil.example"}
    status, text = node.ask("/v2/ListKeys", cookies)
    assert status == 421 and "name" not in text.partition("{")[2]


def test_passwords_are_not_to_be_guessed(browser: Browser, node: ConsoleNode) -> None:
    """The test restarts the node afterwards, so that other tests can log in."""
    with opened(browser) as (page, watched):
        watched.tolerated = ["403 (Forbidden)", "429 (Too Many Requests)"]
        page.goto(f"{node.url}/login")
        for _ in range(10):
            page.get_by_label("Password", exact=True).fill("not the password")
            with page.expect_navigation():
                page.get_by_role("button", name="Log in").click()
        expect(page.get_by_role("alert")).to_contain_text("You can try again in")
        expect(page.get_by_role("button", name="Log in")).to_be_disabled()
    node.stop()
    node.start()
