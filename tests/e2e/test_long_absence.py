"""Tests three homes, set up as the guide says, of which one has no internet for a month.

Each box is behind a router with NAT. Two routers open a port. The third box, which no other can
dial, is the one that is cut off. It is also the first replica, which applies the lifecycle rules.
While it is away, the owner changes files, lengthens the bin's period and reuses deleted names.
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
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect, sync_playwright

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.rpc.identity import key_from_seed, restore_node_key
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
    see_health,
    see_title,
    start_cluster,
    switch_on_with_browser,
    t,
    type_into,
)
from tests.e2e.overview_page import details_of, problem
from tests.support.process import CLIENT_PATH
from tests.support.requirements import require_programs
from tests.support.tiers import ROOT
from tests.support.waiting import until
from tests.web.console.folder_jobs import job_fields

BUCKETS = {"files": "web", "plain": "services"}
"""The package that each bucket gets. Only the wizard's `files` keeps deleted files in a bin."""
DAYS = (15, 31, 33)
"""The clock's steps. A step finishes the deletions' own work, and the next makes tombstones due."""
WORKER_SECONDS = 65
"""The tombstone workers look once a minute, and show no sign of it if they collect nothing."""
CHANGED, ADDED = "__init__.py", "added/0.bin"
SHORT_BIN_DAYS, LONG_BIN_DAYS = 3, 365
RESTART_DAY = 6
"""Lifecycle rules ignore a jump of the clock, but not a gap of up to a week before a start. The
absent box restarts on this day, so that the short period has ended for it."""
LOWEST_KEY = key_from_seed((36).to_bytes(32))
"""Its id begins with 00001f. Of three boxes, the one with the lowest id is the first replica."""
FETCH = """async ([method, url, body]) => {
    const response = await fetch(url, { method, body, headers: { "X-Garage-Lite": "1" } });
    return [response.status, await response.text()];
}"""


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

    def ask(self, operation, **request):
        return json.loads(self.cli("json-api", operation, json.dumps(request)))

    def ask_itself(self, operation):
        (answer,) = self.ask(operation, node="self", body={})["success"].values()
        return answer

    def ask_console(self, method, path, body=None, **query):
        """Send a request from the page that `open_overview` has opened."""
        status, text = self.page.evaluate(FETCH, [method, f"{path}?{urlencode(query)}", body])
        assert status == 200, text
        return json.loads(text)

    def bucket_id(self, bucket):
        return self.ask("GetBucketInfo", globalAlias=bucket)["id"]

    def last_lifecycle_run(self):
        return self.ask_itself("GetWorkerVariable")["lifecycle-last-completed"]

    def troubles(self):
        """Leave out the warnings on stderr, which are about the test's disks in memory."""
        return self.box.run("troubles").stdout

    def collected_tombstones(self):
        workers = self.ask_itself("ListWorkers")
        (worker,) = (each for each in workers if each["name"] == "Tombstone worker")
        return int(worker["freeform"][0].split()[0])

    def open_overview(self):
        self.page.clock.set_system_time(time.time() + self._clock.ahead_seconds)
        log_in(self.page, f"http://{NAME}")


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


def join(host, guest, node_key=None):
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
    if node_key:
        metadata = guest.box.disk / "garage-lite" / "storage" / "meta"
        restore_node_key(LocalFiles(), str(metadata), node_key.secret)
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
    r"(\s+Lifecycle rules on .* its clock jumped ahead\.\s+- Check the box.s date.*)+\s*"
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


def files_in_subfolders(folder):
    return sorted(path for path in folder.glob("*/**/*") if path.is_file())


def delete_files(folder, every):
    """Return the content of the deleted files by name."""
    deleted = {}
    for path in files_in_subfolders(folder)[::every]:
        deleted[str(path.relative_to(folder))] = path.read_bytes()
        path.unlink()
    return deleted


def change_folder(folder):
    """Change some files, and add others."""
    files = files_in_subfolders(folder)
    for path in (folder / CHANGED, *folder.glob("*.bin"), *files[1::20]):
        path.write_bytes(b"changed\n" + path.read_bytes())
    (folder / "added").mkdir()
    for number in range(20):
        content = random.Random(number).randbytes(100_000 // (number + 1))
        (folder / "added" / f"{number}.bin").write_bytes(content)


def sync(home, folder):
    for bucket in BUCKETS:
        home.rclone("sync", folder / bucket, f"garage:{bucket}")


def set_bin_days(home, days):
    bucket = home.ask("GetBucketInfo", globalAlias="files")
    (rule,) = bucket["lifecycleRules"]
    rule["NoncurrentVersionExpiration"]["NoncurrentDays"] = days
    home.ask("UpdateBucket", id=bucket["id"], body={"lifecycleRules": [rule]})


def bin_days(home):
    (rule,) = home.ask("GetBucketInfo", globalAlias="files")["lifecycleRules"]
    return rule["NoncurrentVersionExpiration"]["NoncurrentDays"]


def reuse_names(home, folder, deleted):
    """Take names out of `deleted`, and give them to uploads and renamed files in the console."""
    route = f"/api/objects/{home.bucket_id(folder.name)}"
    for number in range(1, 6):
        name, text = deleted.popitem()[0], "new\n" * 10**number
        home.ask_console("PUT", f"{route}/content", text, key=name, replaces="")
        (folder / name).write_text(text)
        source, target = f"added/{number}.bin", deleted.popitem()[0]
        move = json.dumps(job_fields("move", source, target))
        job = home.ask_console("POST", f"{route}/jobs", move)["job"]
        while job["state"] == "running":
            job = home.ask_console("GET", f"/api/jobs/{job['id']}", wait=1)
        assert (job["files"], job["failed"]) == (1, 0)
        (folder / source).rename(folder / target)


def read_bin(home, route):
    """Return the last version of each deleted file, without the former names of renamed ones."""
    versions, after = {}, ""
    while after is not None:
        page = home.ask_console("GET", f"{route}/deleted", after=after)
        versions |= {each["key"]: each["version"] for each in page["objects"] if not each["moved"]}
        after = page["next"]
    return versions


def check_bin(homes, folder, deleted):
    """Every box lists all deleted files, and the last one restores them with their content."""
    last = homes[-1]
    route = f"/api/objects/{last.bucket_id('files')}"
    for home in homes:
        assert bin_days(home) == LONG_BIN_DAYS
        versions = read_bin(home, route)
        assert versions.keys() == deleted.keys(), f"{len(versions)} of {len(deleted)} in the bin"
    for name, content in deleted.items():
        wanted = json.dumps({"key": name, "version": versions[name]})
        assert last.ask_console("POST", f"{route}/deleted/restore", wanted)["restored"]
        (folder / name).write_bytes(content)
    last.rclone("check", "--download", folder, "garage:files")


def see_the_absence(running, away):
    absence = t("offline.long", name=away.name, awayDays=DAYS[-1])
    for home in running:
        said = home.troubles()
        assert absence in said and t("offline.long_remedy") in said, said
        home.open_overview()
        offline = problem(home.page, f"{away.name} is offline, so check its power and its network.")
        details = details_of(offline)
        expect(details).to_contain_text(absence)
        expect(details).to_contain_text(t("offline.hint", n=1))
        expect(offline.get_by_role("link", name=t("offline.gone", n=1))).to_be_visible()
        picture(home.page, f"long-absence-{home.name}")


def see_no_advice_to_remove(away, running):
    """The box still has the conditional remedies of any outage, which a sole survivor needs."""
    said = away.troubles()
    away.open_overview()
    offline = problem(away.page, "are offline, so check their power and your network.")
    expect(details_of(offline)).to_contain_text(running[1].name)
    picture(away.page, "long-absence-cut-off")
    assert running[1].name in said
    for text in (said, away.page.locator(".safety").text_content()):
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
        join(anna, cleo, LOWEST_KEY)
        assert min(homes, key=lambda home: home.cli("node", "id", "-q")) is cleo
        for home in homes:
            see_health(home.page, "health.good")
            home.page.goto("about:blank")
            home.configure_rclone(access_key, secret_key)
        anna.cli("bucket", "create", "plain")
        anna.cli("bucket", "allow", "--read", "--write", "plain", "--key", access_key)
        set_bin_days(anna, SHORT_BIN_DAYS)
        until(lambda: bin_days(cleo) == SHORT_BIN_DAYS)
        make_folders(folder)
        sync(cleo, folder)
        # A box looks for expired files in its own rows, so the bin must have some before the cut.
        deleted = {bucket: delete_files(folder / bucket, every=30) for bucket in BUCKETS}
        sync(cleo, folder)
        see_nothing_wrong(homes)

        cleo.router.cut()
        for bucket in BUCKETS:
            deleted[bucket] |= delete_files(folder / bucket, every=5)
            change_folder(folder / bucket)
        sync(anna, folder)
        set_bin_days(anna, LONG_BIN_DAYS)
        clock.move_to(RESTART_DAY)
        restart_date = time.strftime("%F", time.gmtime(time.time() + clock.ahead_seconds))
        cleo.box.restart()
        for days in DAYS:
            clock.move_to(days)
            time.sleep(WORKER_SECONDS)
        see_the_absence(running, cleo)
        see_no_advice_to_remove(cleo, running)
        for bucket in BUCKETS:
            reuse_names(anna, folder / bucket, deleted[bucket])

        reconnect_while_reading(running, cleo, folder)
        until(lambda: restart_date <= cleo.last_lifecycle_run() != "never", SLOW_MS / 1000, pause=5)
        for home in homes:
            for bucket in BUCKETS:
                home.rclone("check", "--download", folder / bucket, f"garage:{bucket}")
        check_bin(homes, folder / "files", deleted["files"])
        see_nothing_wrong(homes, AT_MOST_A_PAUSE)
        for home in homes:
            # A box refuses reads with these words for a moment after any start.
            lines = home.box.log().replace("still checking or recovering", "").lower().splitlines()
            # Requests are left out, because some of the uploaded files have the word in their name.
            assert not [line for line in lines if "recover" in line and "middleware:" not in line]
