"""Tests three homes, set up as the guide says, of which one has no internet for a month.

Each box is behind a router with NAT. Two routers open a port. The third box, which no other can
dial, is the one that is cut off.
"""

from __future__ import annotations

import json
import random
import re
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.clients.pages import ACCESS_KEY, SECRET_KEY, shown
from tests.cluster.home_router import homes_with_routers
from tests.cluster.shared_clock import SharedClock
from tests.e2e.browser import NAME, picture
from tests.e2e.default_boxes import (
    SLOW_MS,
    Box,
    claim,
    log_in,
    open_panel,
    press,
    see_title,
    start_cluster,
    switch_on_with_browser,
    t,
    type_into,
)
from tests.process import CLIENT_PATH
from tests.requirements import require_programs
from tests.tiers import ROOT
from tests.waiting import until

BUCKETS = {"files": "web", "plain": "services"}
"""The package that each bucket gets. Only the wizard's `files` keeps deleted files in a bin."""
DAYS = (15, 31, 33)
"""The clock's steps. A step finishes the deletions' own work, and the next makes tombstones due."""
WORKER_SECONDS = 65
"""The tombstone workers look once a minute, and show no sign of it if they collect nothing."""
CHANGED, ADDED = "__init__.py", "added/0.bin"


class Home:
    """A box, its router, and a computer with a browser and rclone."""

    def __init__(self, stack, playwright, directory, network, clock):
        machine, self.router = network
        self.name, self._directory, self._clock = directory.name, directory, clock
        self.box = Box(machine, directory / "box.log", clock.prefix)
        self.page, watched = switch_on_with_browser(stack, playwright, self.box, directory)
        watched.tolerated = ["503 (Service Unavailable)"]
        self.reads = 0

    def configure_rclone(self, access_key, secret_key):
        text = shown("rclone", "ini").replace(ACCESS_KEY, access_key)
        config = self._directory / ".config" / "rclone" / "rclone.conf"
        config.parent.mkdir(parents=True)
        config.write_text(text.replace(SECRET_KEY, secret_key))

    def run(self, *words):
        environment = {"PATH": CLIENT_PATH, "HOME": str(self._directory)}
        command = [*self.box.machine.prefix, *words]
        done = subprocess.run(command, env=environment, capture_output=True)
        assert done.returncode == 0, f"{self.name}: {(done.stderr + done.stdout)[-3000:]}"
        return done.stdout

    def rclone(self, *words):
        return self.run(*self._clock.prefix, "rclone", "--retries=1", *words).decode()

    def cli(self, *words):
        done = self.box.run(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def troubles(self):
        """Leave out the warnings on stderr, which are about the test's disks in memory."""
        return self.box.run("troubles").stdout

    def collected_tombstones(self):
        answer = json.loads(self.cli("json-api", "ListWorkers", '{"node": "self", "body": {}}'))
        (workers,) = answer["success"].values()
        (worker,) = (each for each in workers if each["name"] == "Tombstone worker")
        return int(worker["freeform"][0].split()[0])

    def open_overview(self):
        self.page.clock.set_system_time(time.time() + self._clock.ahead_seconds)
        log_in(self.page, f"http://{NAME}")
        return self.page.locator(".health")


def set_up_first(home):
    """Return the access key and its secret."""
    page = home.page
    start_cluster(page, home.box)
    see_title(page, "connect.title")
    settings = page.locator("details pre", has_text="type = s3").text_content()
    press(page, "setup.next_files")
    return [
        re.search(rf"{name} = (\w+)", settings)[1]
        for name in ("access_key_id", "secret_access_key")
    ]


def make_reachable(page):
    open_panel(page, "nodes")
    press(page, "reach.button")
    press(page, "reach.open")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(t("network.port_open", port=3901, host="|").partition("|")[0])
    press(dialog, "close")


def join(host, guest):
    open_panel(host.page, "nodes")
    press(host.page, "invite.button")
    invitation = host.page.locator("dialog code").inner_text()
    press(host.page, "done")
    page = guest.page
    claim(page, guest.box, NAME)
    see_title(page, "storage.title")
    page.get_by_label(t("storage.more")).check()
    press(page, "setup.next")
    page.get_by_role("radio", name=t("cluster.join")).check()
    type_into(page, "cluster.string", invitation)
    press(page, "setup.next")
    type_into(page, "place.zone", guest.name)
    type_into(page, "place.name", guest.name)
    press(page, "place.start")
    see_title(page, "done.title")
    page.get_by_role("link", name=t("done.console")).click()


NOTHING_WRONG = r"Nothing is wrong\.\n"
AT_MOST_A_PAUSE = (
    rf"{NOTHING_WRONG}|Living copies: at least 3 of 3\. Reading works, writing works\."
    r"(\s+Lifecycle rules on .* its clock jumped ahead\.\s+- Check the node.s date.*)+\s*"
)
"""The test's own jumps of the clock pause the lifecycle rules for a day."""


def see_nothing_wrong(homes, expected=NOTHING_WRONG):
    for home in homes:
        until(
            lambda home=home: re.fullmatch(expected, home.troubles()),
            SLOW_MS / 1000,
            pause=1,
            log=home.troubles,
        )


def make_folders(folder):
    for bucket, package in BUCKETS.items():
        source, caches = ROOT / "garage_lite" / package, shutil.ignore_patterns("__pycache__")
        shutil.copytree(source, folder / bucket, ignore=caches)
    (folder / "files" / "video.bin").write_bytes(random.Random(1).randbytes(40 * 10**6))


def change_folder(folder):
    """Delete a fifth of the files in subfolders, change some files, and add others."""
    files = sorted(path for path in folder.glob("*/**/*") if path.is_file())
    for path in files[::5]:
        path.unlink()
    for path in (folder / CHANGED, *folder.glob("*.bin"), *files[1::20]):
        path.write_bytes(b"changed\n" + path.read_bytes())
    (folder / "added").mkdir()
    for number in range(20):
        content = random.Random(number).randbytes(100_000 // (number + 1))
        (folder / "added" / f"{number}.bin").write_bytes(content)


def sync(home, folder):
    for bucket in BUCKETS:
        home.rclone("sync", folder / bucket, f"garage:{bucket}")


def see_the_absence(running, away):
    absence = t("offline.long", name=away.name, awayDays=DAYS[-1])
    for home in running:
        said = home.troubles()
        assert absence in said and t("offline.long_remedy") in said, said
        banner = home.open_overview()
        expect(banner).to_contain_text(absence)
        expect(banner).to_contain_text(t("offline.hint", n=1))
        expect(banner.get_by_role("link", name=t("offline.gone", n=1))).to_be_visible()
        picture(home.page, f"long-absence-{home.name}")


def see_no_advice_to_remove(away, running):
    """The box still has the conditional remedies of any outage, which a sole survivor needs."""
    said = away.troubles()
    banner = away.open_overview()
    expect(banner).to_contain_text(running[1].name)
    picture(away.page, "long-absence-cut-off")
    assert running[1].name in said
    for text in (said, banner.inner_text()):
        assert "has been away" not in text and t("offline.long_remedy") not in text, text


def read_until(done, home, folder):
    """Read without retries, which would hide a short failure."""
    paths = [f"{bucket}/{name}" for bucket in BUCKETS for name in (CHANGED, ADDED)]
    links = [home.rclone("link", f"garage:{path}").strip() for path in paths]
    expected = b"".join((folder / path).read_bytes() for path in paths)

    def read():
        found = home.run("curl", "-sS", "--fail-with-body", "--fail-early", "-m30", *links)
        assert found == expected
        home.reads += 1
        return done.is_set()

    until(read, 1200, pause=0.2)


def reconnect_while_reading(running, away, folder):
    homes, done = (*running, away), threading.Event()
    with ThreadPoolExecutor() as pool, ExitStack() as stop:
        stop.callback(done.set)
        readers = [pool.submit(read_until, done, home, folder) for home in running]
        until(lambda: all(home.reads for home in running) or any(each.done() for each in readers))
        away.router.heal()
        see_nothing_wrong(homes, AT_MOST_A_PAUSE)
        until(lambda: sum(home.collected_tombstones() for home in homes), pause=5)
    for reader in readers:
        reader.result()


@pytest.mark.timeout(1800)
def test_a_box_returns_after_a_month_without_internet(tmp_path, monkeypatch):
    require_programs("chromium", "curl", "gcc", "miniupnpd", "nft", "rclone")
    monkeypatch.delenv("GARAGE_LITE_ROUTER")
    clock, folder = SharedClock(tmp_path), tmp_path / "folder"
    directories = [tmp_path / name for name in ("anna", "ben", "cleo")]
    for directory in directories:
        directory.mkdir()
    with (
        homes_with_routers(directories) as networks,
        sync_playwright() as playwright,
        ExitStack() as stack,
    ):
        homes = anna, ben, cleo = [
            Home(stack, playwright, directory, network, clock)
            for directory, network in zip(directories, networks, strict=True)
        ]
        running = anna, ben
        access_key, secret_key = set_up_first(anna)
        make_reachable(anna.page)
        join(anna, ben)
        make_reachable(ben.page)
        join(anna, cleo)
        for home in homes:
            open_panel(home.page, "overview")
            working = home.page.get_by_role("heading", name=t("health.good"))
            expect(working).to_be_visible(timeout=SLOW_MS)
            home.page.goto("about:blank")
            home.configure_rclone(access_key, secret_key)
        anna.cli("bucket", "create", "plain")
        anna.cli("bucket", "allow", "--read", "--write", "plain", "--key", access_key)
        make_folders(folder)
        sync(cleo, folder)
        see_nothing_wrong(homes)

        cleo.router.cut()
        for bucket in BUCKETS:
            change_folder(folder / bucket)
        sync(anna, folder)
        for days in DAYS:
            clock.move_to(days)
            time.sleep(WORKER_SECONDS)
        see_the_absence(running, cleo)
        see_no_advice_to_remove(cleo, running)

        reconnect_while_reading(running, cleo, folder)
        for home in homes:
            for bucket in BUCKETS:
                home.rclone("check", "--download", folder / bucket, f"garage:{bucket}")
        see_nothing_wrong(homes, AT_MOST_A_PAUSE)
        for home in homes:
            lines = home.box.log().lower().splitlines()
            # Requests are left out, because some of the uploaded files have the word in their name.
            assert not [line for line in lines if "recover" in line and "middleware:" not in line]
