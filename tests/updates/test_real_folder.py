"""Three boxes of the previous release hold a real folder, and update in turn while rclone writes.

The boxes find a list that the release tools have signed, and use their own updater and launcher.
Only the pauses between their turns are shortened, and the test decides when each trial ends.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import sysconfig
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

import feeds
import release
from garage_lite import __version__
from garage_lite.updates.program import own_architecture
from selftest import family
from tests.cluster.processes import ProcessCluster, process_cluster
from tests.release.archives import PREVIOUS_RELEASE, version_of
from tests.release.dataset import MIB, noise
from tests.release.released_code import shared_tree
from tests.support.process import REGION, Key
from tests.support.requirements import require_programs
from tests.updates.programs import HELD_TRIAL, KEY, Member, make_program
from tests.updates.releases import SOON, Releases, keys, serving_releases

OLD, NEW = version_of(PREVIOUS_RELEASE), __version__
LARGE_FILES_MIB = (9, 33, 70)
PACKAGES = ("json", "email", "logging", "xml", "asyncio")
"""The parts of the standard library that are written again during the updates."""
STEP_SECONDS_MAX = 400


def real_folder(folder: Path) -> None:
    """Create a copy of Python's standard library, and add some large files."""
    unwanted = shutil.ignore_patterns("__pycache__", "site-packages", "test", "config-*")
    library = sysconfig.get_path("stdlib")
    shutil.copytree(library, folder / "library", ignore=unwanted, ignore_dangling_symlinks=True)
    for size in LARGE_FILES_MIB:
        (folder / f"video-{size}.mp4").write_bytes(noise(f"video {size}", size * MIB))


def publish(server: Releases, folder: Path) -> None:
    """Sign this tree as the next release, and serve it."""
    folder.mkdir()
    program = folder / f"garage-lite-{NEW}-{own_architecture()}"
    make_program(program, NEW, {**server.built_in(), **SOON})
    (key := folder / "key").touch(0o600)
    key.write_text(bytes(KEY).hex())
    listing, _ = release.sign_files([program], key, NEW)
    feeds.write(folder, feeds.plan(None, NEW, keys(KEY), [KEY]), KEY, int(time.time()), 1)
    server.files = {file.name: file.read_bytes() for file in (listing, program)}


def rclone(box: Member, key: Key, *words: str | Path) -> str:
    """Run rclone against one box, and return its log.

    It repeats a request until the box is back. It never makes a second pass, which would replace a
    file that was acknowledged and then lost.
    """
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": box.endpoint, "REGION": REGION}
    remote |= {"ACCESS_KEY_ID": key.access_key, "SECRET_ACCESS_KEY": key.secret_key}
    settings = {f"RCLONE_CONFIG_BOX_{name}": value for name, value in remote.items()}
    options = ["--config=", "--retries=1", "--low-level-retries=300", "--s3-upload-cutoff=5M"]
    done = subprocess.run(
        ["rclone", *options, *words],
        env={"PATH": os.environ["PATH"], **settings},
        capture_output=True,
        text=True,
        timeout=STEP_SECONDS_MAX,
    )
    assert done.returncode == 0, done.stderr[-4000:]
    return done.stderr


class Writer:
    """Adds folders through one box, overwrites a file in each, and deletes every other one."""

    def __init__(self, box: Member, key: Key, folder: Path) -> None:
        self._box, self._key, self._folder = box, key, folder
        self.rounds = 0

    def run(self, stopping: threading.Event) -> None:
        for package in itertools.cycle(PACKAGES):
            if stopping.is_set():
                return
            name = f"{self._box.directory.name}/{self.rounds}"
            local, remote = self._folder / name, f"box:home/{name}"
            shutil.copytree(self._folder / "library" / package, local)
            (local / "photo.raw").write_bytes(noise(name, 6 * MIB))
            rclone(self._box, self._key, "copy", "--bwlimit=2M", local, remote)
            (local / "__init__.py").write_bytes(noise(f"{name} again", 20_000))
            rclone(self._box, self._key, "copy", local / "__init__.py", remote)
            if self.rounds % 2:
                rclone(self._box, self._key, "delete", remote)
                shutil.rmtree(local)
            self.rounds += 1


class Updates:
    """Follows the updates of a cluster while each box has a writer."""

    def __init__(self, cluster: ProcessCluster, folder: Path) -> None:
        self._cluster = cluster
        self.writers = {box: Writer(box, cluster.key, folder) for box in cluster.nodes}
        self._running: list[Future[None]] = []

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        stopping = threading.Event()
        with ThreadPoolExecutor(len(self.writers)) as threads:
            self._running = [threads.submit(each.run, stopping) for each in self.writers.values()]
            try:
                yield
            finally:
                stopping.set()
        for writer in self._running:
            writer.result()

    def until(self, holds: Callable[[], object]) -> None:
        """Wait, and fail as soon as a writer does."""

        def checked() -> object:
            for writer in filter(Future.done, self._running):
                writer.result()
            return holds()

        self._cluster.until(checked, STEP_SECONDS_MAX)

    def until_written(self, box: Member) -> None:
        """Wait until a whole round has begun and ended through the box."""
        rounds = self.writers[box].rounds + 2
        self.until(lambda: self.writers[box].rounds >= rounds)

    def until_on_trial(self, box: Member) -> None:
        """Wait until the new version runs on trial, and has taken writes."""
        self.until(lambda: box.running_version() == NEW)
        self.until_written(box)
        assert (box.running_version(), box.version()) == (NEW, OLD)

    def pass_trial(self, box: Member) -> None:
        self.until_on_trial(box)
        box.hold_file.unlink()
        self.until(lambda: f"version {NEW} has replaced {OLD}" in box.log.read_text())

    def fail_trial(self, box: Member) -> None:
        self.until_on_trial(box)
        os.kill(family(box.process.pid)[-1], signal.SIGKILL)
        self.until(lambda: f"rolled back to {OLD}" in box.log.read_text())
        assert box.running_version() == box.version() == OLD
        self.until_written(box)


def waiting_for(box: Member) -> str | None:
    (status,) = box.asked("GetUpdateStatus?node=self")["success"].values()
    return status["waitingFor"]


@pytest.mark.timeout(1800)
def test_every_box_has_the_folder_after_the_updates(tmp_path, tmp_path_factory, monkeypatch):
    def check_through(box: Member) -> None:
        report = rclone(box, cluster.key, "check", "--download", folder, "box:home")
        count = sum(path.is_file() for path in folder.rglob("*"))
        assert " 0 differences found" in report and f" {count} matching files" in report, report

    require_programs("rclone")
    # The nodes must reach the release server on loopback.
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    real_folder(folder := tmp_path / "home")
    with serving_releases() as server, process_cluster(tmp_path, kind=Member) as cluster:
        changes = {**server.built_in(), **SOON, **HELD_TRIAL}
        tree = shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
        old = make_program(tmp_path / "old", OLD, changes, tree=tree)
        first, second, third = cluster.nodes
        for box in cluster.nodes:
            box.install(old)
            box.hold_file.touch()
        cluster.start()
        rclone(first, cluster.key, "copy", folder, "box:home")
        publish(server, tmp_path / "release")

        updates = Updates(cluster, folder)
        with updates.writing():
            first.cli("auto-update", "set", "install", timeout=120)
            updates.pass_trial(first)
            second.cli("auto-update", "install", timeout=120)
            updates.fail_trial(second)
            third.cli("auto-update", "set", "install", timeout=120)
            updates.until(lambda: waiting_for(third) == "failed_elsewhere")
        check_through(second)

        with updates.writing():
            second.cli("auto-update", "install", timeout=120)
            updates.pass_trial(second)
            updates.pass_trial(third)

        for box in cluster.nodes:
            assert box.running_version() == box.version() == NEW
            check_through(box)
    files = [path.stat().st_size for path in folder.rglob("*") if path.is_file()]
    rounds = sum(writer.rounds for writer in updates.writers.values())
    print(f"{len(files)} files, {sum(files) // MIB} MiB, {rounds} rounds during the updates")  # noqa: T201
