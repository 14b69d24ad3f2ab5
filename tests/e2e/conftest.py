"""Fixtures: a browser and a claimed node for each module, and a logged-in page."""

from __future__ import annotations

import http.client
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Browser, Page, sync_playwright

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import NAME, PASSWORD, Watched, launch, opened
from tests.support.process import NodeProcess
from tests.support.requirements import require_programs

TEST_SECONDS_MAX = 300


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Extend the timeout of these tests, which run a browser and nodes on a busy machine."""
    here = Path(__file__).parent
    for item in items:
        if here in item.path.parents:
            item.add_marker(pytest.mark.timeout(TEST_SECONDS_MAX))


class ConsoleNode(NodeProcess):
    """A node and its console."""

    @property
    def url(self) -> str:
        return f"http://{NAME}:{self.admin_port}"

    web_port = 0
    """Port of the website listener, for tests that enable it."""

    def show_page(self, bucket: str, html: bytes) -> None:
        """Create a bucket that serves `html` as a single-page website."""
        key = self.create_key(bucket)
        with closing(boto_client(Site(self.endpoint, key))) as s3:
            s3.create_bucket(Bucket=bucket)
            s3.put_object(Bucket=bucket, Key="index.html", Body=html, ContentType="text/html")
        self.cli("bucket", "website", "--allow", bucket)

    def ask(self, path: str, headers: dict[str, str]) -> tuple[int, str]:
        """Send a GET and return the status and text of the response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=60)
        with closing(connection):
            connection.request("GET", path, headers=headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def setup_code(self) -> str:
        return (self.directory / "meta" / "setup-code").read_text().strip()

    def claim(self) -> str:
        """Set the initial password and return the value of the session cookie."""
        return self._log_in("/setup/claim", code=self.setup_code(), password=PASSWORD)

    def log_in(self) -> str:
        return self._log_in("/login", password=PASSWORD)

    def _log_in(self, path: str, **fields: str) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=60)
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "Host": f"{NAME}:{self.admin_port}",
            "Origin": self.url,
        }
        with closing(connection):
            connection.request("POST", path, urlencode(fields), headers)
            answer = connection.getresponse()
            answer.read()
        cookie = answer.getheader("Set-Cookie", "")
        assert answer.status == 303 and cookie.startswith("gl_s="), (answer.status, cookie)
        return cookie.removeprefix("gl_s=").partition(";")[0]


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Provide a browser for one module.

    Playwright keeps an event loop running while it is open, which would conflict with the event
    loops of tests in other modules.
    """
    require_programs("chromium")
    with sync_playwright() as playwright:
        found = launch(playwright)
        yield found
        found.close()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleNode]:
    """Provide a running node that has a layout and is claimed with PASSWORD."""
    directory: Path = tmp_path_factory.mktemp("node")
    with ConsoleNode(directory).running() as found:
        found.claim()
        yield found


@pytest.fixture
def watched(browser: Browser, node: ConsoleNode) -> Iterator[tuple[Page, Watched]]:
    """Provide a page that is logged in to the node, and its error collector."""
    with opened(browser) as (page, seen):
        page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
        yield page, seen


@pytest.fixture
def page(watched: tuple[Page, Watched]) -> Page:
    """Provide a page that is logged in to the node. The test must navigate to `node.url`."""
    return watched[0]
