"""Appliances with every port and setting at its default, and their owner's first steps.

Each box runs `garage-lite appliance` without options, in namespaces that make it a machine of its
own: its own network interface, the host name of a flashed image, and an empty disk.
"""

from __future__ import annotations

import os
import random
import re
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from playwright.sync_api import Locator, Page, Playwright, expect

from garage_lite.web.i18n import translate
from tests.cluster.machines import Machine
from tests.e2e.browser import NAME, PASSWORD, Watched, launch, more_options, opened
from tests.e2e.files_page import from_header_menu, go_to
from tests.support.waiting import until

SLOW_MS = 240_000
"""Timeout for what takes a node's start or a layout change, on a busy machine."""
MARKER = b"marker-in-the-content"
CONTENT = MARKER + random.Random(1).randbytes(100_000)
"""It is not compressible, so a node stores the marker as it is."""

_OWN_MACHINE = """
set -e
hostname garage
# A box chooses its disk itself, and must not choose one of the machine that runs the tests.
kinds=btrfs,exfat,ext2,ext3,ext4,f2fs,fuseblk,jfs,ntfs3,vfat,xfs,zfs
findmnt -n -l -o TARGET -t $kinds | while read -r disk; do
    if [ "$disk" != / ] && mountpoint -q "$disk"; then mount -o remount,bind,ro "$disk"; fi
done
mount -t tmpfs -o size=8g disk /var/lib
mount -t tmpfs run /run
exec "$@"
"""


def t(key: str, **values: object) -> str:
    return translate("en", key, **values)


class Box:
    """An appliance whose disk is lost when its process ends, except in `restart`."""

    def __init__(self, machine: Machine, log: Path, clock_prefix: Sequence[str] = ()) -> None:
        self.machine, self._log = machine, log
        self._program = (*clock_prefix, sys.executable, "-m", "garage_lite")
        self._process: subprocess.Popen[bytes] | None = None

    def switch_on(self) -> None:
        isolated = ("unshare", "--mount", "--uts", "sh", "-c", _OWN_MACHINE, "sh")
        self._log.write_bytes(b"")
        self._start(isolated)

    def restart(self) -> None:
        """Stop cleanly, and wait until the node runs again. Open files keep the namespaces."""
        spaces, ready = Path(f"/proc/{self._process.pid}/ns"), "is ready, node"
        own, starts = f"/proc/{os.getpid()}/fd", self.log().count(ready)
        with (spaces / "mnt").open() as mounts, (spaces / "uts").open() as name:
            self._process.terminate()
            assert self._process.wait(SLOW_MS / 1000) == 0, self.log()
            options = f"--mount={own}/{mounts.fileno()}", f"--uts={own}/{name.fileno()}"
            self._start(("nsenter", *options))
            until(
                lambda: self.log().count(ready) > starts,
                SLOW_MS / 1000,
                process=self._process,
                log=self.log,
            )

    def _start(self, within: Sequence[str]) -> None:
        command = (*self.machine.prefix, *within, *self._program, "appliance")
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def destroy(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a `garage-lite` command on the running box."""
        within = ("nsenter", f"--target={self._process.pid}", "--mount", "--net", "--uts")
        return subprocess.run([*within, *self._program, *words], capture_output=True, text=True)

    def log(self) -> str:
        return self._log.read_text()

    @property
    def disk(self) -> Path:
        """The running box's /var/lib."""
        return Path(f"/proc/{self._process.pid}/root/var/lib")

    def holds(self, text: str | bytes) -> bool:
        """Return whether a file on the running box's disk has this text."""
        return subprocess.run(["grep", "-rqaF", text, f"{self.disk}/"]).returncode == 0

    def setup_code(self) -> str:
        log, code = self.log, re.compile(r"Setup code: (\w{4}-\w{4})")
        found = until(lambda: code.search(log()), SLOW_MS / 1000, process=self._process, log=log)
        return found[1]


def chromium_on(machine: Machine, directory: Path) -> str:
    """Return a program that starts Chromium on a machine."""
    program = directory / f"chromium-{machine.host}"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(machine.prefix)} chromium "$@"\n')
    program.chmod(0o755)
    return str(program)


def switch_on_with_browser(
    stack: ExitStack, playwright: Playwright, box: Box, directory: Path
) -> tuple[Page, Watched]:
    """Switch the box on, and open a page on a computer in the same home."""
    stack.callback(box.destroy)
    box.switch_on()
    browser = launch(playwright, {NAME: "127.0.0.1"}, chromium_on(box.machine, directory))
    return stack.enter_context(opened(stack.enter_context(closing(browser))))


def press(within: Page | Locator, key: str, **values: object) -> None:
    within.get_by_role("button", name=t(key, **values), exact=True).click(timeout=SLOW_MS)


def type_into(within: Page | Locator, key: str, text: str) -> None:
    within.get_by_label(t(key), exact=True).fill(text)


def see_title(page: Page, key: str) -> None:
    expect(page.get_by_role("heading", level=1)).to_have_text(t(key), timeout=SLOW_MS)


def open_panel(page: Page, name: str) -> None:
    name = "advanced" if name == "nodes" else name  # which a single box has too
    title = "files.all" if name == "buckets" else f"shell.{name}"
    go_to(page, t(title))
    see_title(page, title)


def card(page: Page, name: str) -> Locator:
    return page.locator(".node-cards > li", has=page.get_by_role("heading", name=name, exact=True))


def see_closed(dialog: Locator) -> None:
    """Wait until a submitted dialog closes. If it shows an error instead, fail with that text."""
    error = dialog.page.locator("form > .error")
    expect(dialog.filter(has_not=error)).to_have_count(0, timeout=SLOW_MS)
    assert dialog.locator(error).all_inner_texts() == []


def see_health(page: Page, key: str) -> None:
    """Wait for an answer on Overview. A test's disks may be in memory or on an overlay, which
    rightly needs attention. That counts as "health.good" if it is the only kind of problem."""
    open_panel(page, "overview")
    answer = page.get_by_role("heading", name=t(key))
    if key == "health.good":
        problems = page.locator(".problem:not(.advice) > p")
        is_temporary = re.compile("keeps files (only in memory|in a place that is usually temp)")
        answer = answer.or_(
            page.locator(".safety")
            .filter(has=page.get_by_role("heading", name=t("health.troubled")))
            .filter(has=problems.filter(has_text=is_temporary))
            .filter(has_not=problems.filter(has_not_text=is_temporary))
        )
    expect(answer).to_be_visible(timeout=SLOW_MS)


def claim(page: Page, box: Box, name: str) -> None:
    code = box.setup_code()
    page.goto(f"http://{name}/")
    type_into(page, "claim.code", code)
    type_into(page, "claim.password", PASSWORD)
    press(page, "claim.button")


def log_in(page: Page, url: str) -> None:
    page.context.clear_cookies()
    page.goto(f"{url}/login")
    page.locator("input[name=password]").fill(PASSWORD)
    page.keyboard.press("Enter")
    open_panel(page, "overview")


def start_cluster(page: Page, box: Box) -> None:
    """Go through the wizard up to its page with the first bucket's access key."""
    claim(page, box, NAME)
    see_title(page, "storage.title")
    press(page, "setup.next")
    see_title(page, "connect.title")
    more_options(page)
    page.get_by_role("link", name=t("setup.options")).click()
    page.locator("[name=purpose][value=backups]").check()
    type_into(page, "bucket.name", "files")
    press(page, "bucket.make")


def set_up(page: Page, box: Box) -> None:
    start_cluster(page, box)
    press(page, "connect.test")
    expect(page.get_by_text(t("connect.works"))).to_be_visible()
    more_options(page)
    press(page, "setup.next_done")
    expect(page.get_by_text(t("network.two_nodes"))).to_be_visible()
    page.get_by_role("link", name=t("done.console")).click()


def open_bucket(page: Page, tab: str) -> None:
    open_panel(page, "buckets")
    page.get_by_role("rowheader").get_by_role("link", name="files").click()
    if tab != "files":
        from_header_menu(page, t("bucket.open_settings"))
        tabs = page.get_by_role("navigation", name="files", exact=True)
        tabs.get_by_role("link", name=t(f"bucket.{tab}")).click()


def upload_in_browser(page: Page, name: str) -> None:
    open_bucket(page, "files")
    file = {"name": name, "mimeType": "application/octet-stream", "buffer": CONTENT}
    page.get_by_test_id("files").set_input_files(file)
    expect(page.get_by_role("button", name=name, exact=True)).to_be_visible(timeout=SLOW_MS)


def download(page: Page, name: str) -> bytes:
    open_bucket(page, "files")
    page.get_by_role("button", name=name, exact=True).click()
    with page.expect_download() as started:
        page.get_by_role("dialog").get_by_role("link", name=t("download")).click()
    page.keyboard.press("Escape")
    return Path(started.value.path()).read_bytes()


def open_first_files(page: Page, box: Box) -> None:
    """Take the wizard's default path, and open the folder that it has made."""
    claim(page, box, NAME)
    see_title(page, "storage.title")
    press(page, "setup.next")
    press(page, "setup.next_files")
    page.get_by_test_id("files").wait_for(state="attached")
