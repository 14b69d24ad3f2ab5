"""Counts the rows written, the metadata pages decoded and the cold reads of a household's node.

    python -m tests.bench.engine DIRECTORY [STAGE...]

DIRECTORY is made by tests.bench.household. Each stage runs the real server on a new copy, and all
run by default. The exit code is 1 if a figure misses its target, which is set for a million files.

    start    until S3 answers, and then until the node is quiet
    get      the oldest files, in the order of their upload
    put      photos of 2 MB, four at once, until the node is quiet
    rename   whole folders, with their tombstones a day later
    delete   versions, with their blocks and their tombstones
    scrub    with all its passes
    backup   the first one, encrypted, into a folder
    nightly  the second one, with 100 new photos
    restore  all of the first backup, checked by `doctor --blocks`, a listing and some GETs
    preview  an Undo and going back in a folder, from versions and from a backup
    empty    the data disk onto another
    fill     a second node

Cold reads come from a model of the kernel's cache (probe/engine_counts.py), and cover only the
metadata. A backup's packs hold 8,192 tiny blocks instead of about 8 of full size, so work for each
pack is underrated, unless `--backup-pack-blocks 8` is given. The backup is then not encrypted,
because that would pad each pack to 256 KiB. Runs that share a state must agree on that option.

TESTED_PROGRAM may name the .venv/bin/garage-lite of another source tree, but no frozen program.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import fcntl
import hashlib
import json
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from http.client import HTTPConnection
from itertools import groupby, islice, product
from pathlib import Path
from typing import Any
from urllib.parse import quote

from garage_lite.core.cluster.sync.recovery import UNCONFIRMED_SECONDS
from garage_lite.core.model.key_folders import common_folder
from tests.bench.household import (
    BLOCK_BYTES,
    BUCKET,
    FACTS,
    FLAT_FOLDER,
    File,
    Household,
    copy_node,
    files,
)
from tests.bench.probed import WAIT_SECONDS, Probe, Work
from tests.support.process import NodeProcess
from tests.support.sigv4 import Client

TARGETS = {
    "pages for a GET": 7.5,
    "pages for a PUT": 1,
    "rows for a rename": 18,
    "rows for a deletion": 32,
    "pages for a scrubbed block": 0.5,
    "pages for a block of the first backup": 0.5,
    "CPU-s for a nightly backup": 60,
    "MB sent beyond the photos": 20,
}
KINDS = ("rows", "pages", "cold reads")
PHOTO_BYTES = (1_400_000, 2_600_000)
NIGHTLY_PHOTOS = 100
PASSPHRASE = "the passphrase of a benchmark, and of nothing else"


class Bench:
    """Provides the stages with nodes, and prints their figures."""

    def __init__(self, options: argparse.Namespace, scratch: Path) -> None:
        self.options, self._scratch = options, scratch
        self.count: int = json.loads((options.directory / FACTS).read_text())["count"]
        self.blocks = self.count * 5 // 2
        self.state: Path = (options.state or scratch).absolute()
        self.backed_up = self.state / "backed-up"
        """The stopped node after its first backup, which is in its folder `backup`."""
        self.figures: dict[str, float] = {}

    def new_directory(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self._scratch))

    @contextlib.contextmanager
    def probed(self, node: NodeProcess) -> Iterator[Probe]:
        """At the end, the node is killed and deleted."""
        node.config.write_text(f"log_requests = false\n{node.config.read_text()}")
        if self.options.backup_pack_blocks:
            node.environment["PROBE_BACKUP_PACK_BLOCKS"] = str(self.options.backup_pack_blocks)
        with node:
            yield Probe(node, self.new_directory(), counts=not self.options.no_counts)
        shutil.rmtree(node.directory)

    def copy(self, source: Path | None = None) -> Household:
        """Each copy has the same path, because a node knows a backup by its address."""
        if (directory := self.state / "running").exists():
            shutil.rmtree(directory)
        copy_node(source or self.options.directory, directory)
        return Household(directory)

    @contextlib.contextmanager
    def running(self, node: NodeProcess) -> Iterator[Probe]:
        """Start a node without its workers' pauses, and wait until it is quiet."""
        with self.probed(node) as probe:
            probe.start()
            for name in ("scrub-tranquility", "resync-tranquility"):
                node.asked("SetWorkerVariable?node=self", {"variable": name, "value": "0"})
            self.settle(probe)
            yield probe

    def settle(self, probe: Probe) -> None:
        probe.until_quiet(self.options.quiet_seconds)

    def show(self, title: str, work: Work) -> None:
        cpu = work.total("cpu")
        print(f"{title}: {work.seconds:.1f} s, {cpu:.1f} CPU-s, peak {work.peak_mib:.0f} MiB")
        if self.options.no_counts:
            return
        totals = ", ".join(f"{work.total(kind):,} {kind}" for kind in KINDS)
        print(f"  {totals}, {work.total('cold bytes') / 1e6:,.0f} MB of metadata read")
        for kind in KINDS if self.options.by_task else ():
            if parts := list(work.parts(kind).items())[:12]:
                print(f"    {kind}:", ", ".join(f"{name} {count:,}" for name, count in parts))

    def show_each(self, unit: str, work: Work, count: float) -> None:
        for kind in () if self.options.no_counts else KINDS:
            self.figure(f"{kind} for {unit}", work.total(kind) / count)

    def figure(self, name: str, value: float) -> None:
        self.figures[name], verdict = value, ""
        if name in TARGETS:
            verdict = f"  (target {TARGETS[name]}: {'MISSED' if value > TARGETS[name] else 'met'})"
        print(f"  {value:9.3f} {name}{verdict}")


# --- requests


def client_of(node: Household) -> Client:
    return node.s3_client(node.key, timeout=WAIT_SECONDS)


def own_answer(node: NodeProcess, operation: str, body: object = None) -> Any:
    (answer,) = node.asked(f"{operation}?node=self", body)["success"].values()
    return answer


def worker(node: NodeProcess, name: str) -> dict[str, Any]:
    return next(each for each in own_answer(node, "ListWorkers", {}) if each["name"] == name)


def metric(node: NodeProcess, name: str) -> float:
    with contextlib.closing(HTTPConnection("127.0.0.1", node.admin_port)) as connection:
        connection.request("GET", "/metrics", headers=node.admin_headers())
        return float(re.search(rf"(?m)^{name} (\S+)", connection.getresponse().read().decode())[1])


def configure(node: NodeProcess, name: str, value: str) -> None:
    node.config.write_text(
        re.sub(f"(?m)^{name} = .*", f"{name} = {value}", node.config.read_text())
    )


def current_files(count: int) -> Iterator[File]:
    return (file for file in files(count) if not file.is_deleted)


def read_files(node: Household, some: Sequence[File]) -> None:
    with client_of(node) as client:
        for file in some:
            assert client.call("GET", BUCKET, file.key).body == file.content, file


def put_photos(node: Household, count: int) -> int:
    """Upload new photos in folders of 50, and return their total size."""

    def put_one(number: int) -> int:
        key, size = f"Photos/New/{number // 50}/IMG_{number:04}.jpg", PHOTO_BYTES[number % 2]
        with client_of(node) as client:
            client.put(BUCKET, key, os.urandom(size))
        return size

    with ThreadPoolExecutor(4) as pool:
        return sum(pool.map(put_one, range(count)))


def listed_keys(node: Household) -> Iterator[str]:
    with client_of(node) as client:
        keys = [""]
        while keys:
            reply = client.call("GET", BUCKET, query=f"marker={quote(keys[-1], safe='')}")
            assert reply.status == 200, reply
            yield from (keys := re.findall("<Key>(.*?)</Key>", reply.body.decode()))


def neighbouring_folders(count: int, wanted: int) -> dict[str, list[File]]:
    """Return folders that follow each other, with at least `wanted` current files in all."""
    ordered = sorted(
        (file for file in current_files(count) if not file.key.startswith(FLAT_FOLDER)),
        key=lambda file: file.key,
    )
    found: dict[str, list[File]] = {}
    for names, own in groupby(ordered, lambda file: file.key.split("/")[:3]):
        found["/".join(names) + "/"] = list(own)
        if sum(map(len, found.values())) >= wanted:
            break
    return found


# --- stages of single files


def measure_start(bench: Bench) -> None:
    with bench.probed(bench.copy()) as probe:
        bench.show("start", probe.start())
        with probe.measuring(is_cold=False) as work:
            bench.settle(probe)
        bench.show("after the start, until quiet", work)


def measure_get(bench: Bench) -> None:
    some = list(islice(current_files(bench.count), bench.options.files))
    with bench.running(node := bench.copy()) as probe, probe.measuring() as work:
        read_files(node, some)
    bench.show(f"{len(some):,} GETs", work)
    bench.show_each("a GET", work, len(some))


def measure_put(bench: Bench) -> None:
    with bench.running(node := bench.copy()) as probe, probe.measuring() as work:
        put_photos(node, bench.options.files)
        bench.settle(probe)
    bench.show(f"{bench.options.files:,} PUTs, until quiet", work)
    bench.show_each("a PUT", work, bench.options.files)


def settle_removals(bench: Bench, probe: Probe, least: int) -> None:
    """Wait until so many removed versions have released their blocks, and then for quiet."""

    def count_of(name: str) -> int:
        return int(worker(probe.node, name)["freeform"][0].split()[0])

    probe.until(lambda: count_of("Cascade worker") + count_of("Early cascade worker") >= least)
    bench.settle(probe)


def collect_tombstones(bench: Bench, probe: Probe, least: int) -> Work:
    """Let a day pass, without the daily lifecycle pass over all files."""
    node = probe.node
    node.asked(f"UpdateBucket?id={node.bucket_id}", {"lifecycleRules": []})

    def is_done() -> bool:
        found = worker(node, "Tombstone worker")
        return found["state"] == "idle" and int(found["freeform"][0].split()[0]) >= least

    with probe.measuring() as work:
        probe.advance_clock(26 * 3600)
        probe.until(is_done)
        bench.settle(probe)
    bench.show("their tombstones, a day later", work)
    return work


def measure_rename(bench: Bench) -> None:
    folders = neighbouring_folders(bench.count, bench.options.files)
    moved = [
        file._replace(key="Moved/" + file.key.split("/", 2)[2])
        for own in folders.values()
        for file in own
    ]
    with bench.running(node := bench.copy()) as probe:
        console, path = node.console(), f"/api/objects/{node.bucket_id}/jobs"
        with probe.measuring() as work:
            for _, keys in groupby(folders, lambda key: key.split("/")[:2]):
                request = json.dumps({"kind": "move", "keys": list(keys), "to": "Moved/"})
                job = console.call("POST", path, request.encode(), "application/json")["job"]
                while job["state"] in ("waiting", "running"):
                    job = console.get(f"/api/jobs/{job['id']}", wait=1)
            settle_removals(bench, probe, len(moved))
        read_files(node, moved)
        bench.show(f"{len(moved):,} renames, until quiet", work)
        work += collect_tombstones(bench, probe, len(moved))
    bench.show_each("a rename", work, len(moved))


def measure_delete(bench: Bench) -> None:
    folders = neighbouring_folders(bench.count, bench.options.files)
    some = [file for own in folders.values() for file in own][: bench.options.files]
    with bench.running(node := bench.copy()) as probe, client_of(node) as client:
        time.sleep(UNCONFIRMED_SECONDS)  # A node deletes no block so soon after its start.
        versions = []
        for file in some:
            version = client.call("HEAD", BUCKET, file.key).headers["x-amz-version-id"]
            versions.append(
                f"<Object><Key>{file.key}</Key><VersionId>{version}</VersionId></Object>"
            )
        with probe.measuring() as work:
            for at in range(0, len(versions), 1000):
                body = f"<Delete>{''.join(versions[at : at + 1000])}</Delete>".encode()
                digest = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()}
                reply = client.call("POST", BUCKET, "", "delete=", body, digest)
                assert reply.status == 200 and b"<Error>" not in reply.body, reply
            settle_removals(bench, probe, len(some))
        bench.show(f"{len(some):,} permanent deletions, until quiet", work)
        with probe.measuring(is_cold=False) as of_blocks:
            probe.advance_clock(660)
            probe.until(lambda: not worker(node, "Block resync worker #1")["queueLength"])
            bench.settle(probe)
        bench.show("their blocks, 11 minutes later", of_blocks)
        work += of_blocks + collect_tombstones(bench, probe, len(some))
        assert metric(node, "block_delete_counter") == sum(file.blocks for file in some)
    bench.show_each("a deletion", work, len(some))


# --- stages of all blocks


def measure_job(
    bench: Bench,
    probes: dict[str, Probe],
    begin: Callable[[], object],
    blocks_done: Callable[[], float | None],
) -> None:
    """Measure a whole job, or a sample that begins once it has done its first blocks.

    `probes` has the unit of each node's figures. `blocks_done` returns None after the job's end.
    """
    sample, first, done = bench.options.sample, 0.0, None
    until = next(iter(probes.values())).until

    def has_passed(count: float) -> bool:
        nonlocal done
        done = blocks_done()
        assert done is not None, "the job has ended, so measure it without --sample"
        return done > count

    if sample:
        begin()
        until(lambda: has_passed(0))
        first = done
    with contextlib.ExitStack() as stack:
        works = {unit: stack.enter_context(probe.measuring()) for unit, probe in probes.items()}
        if sample:
            until(lambda: has_passed(first + sample))
        else:
            begin()
            until(lambda: blocks_done() is None)
            for probe in probes.values():
                bench.settle(probe)
    count = done - first if sample else bench.blocks
    for unit, work in works.items():
        bench.show(f"a sample of {count:,.0f} blocks" if sample else f"all {count:,} blocks", work)
        bench.show_each(unit, work, count)


def measure_scrub(bench: Bench) -> None:
    def begin() -> None:
        own_answer(node, "LaunchRepairOperation", {"repairType": {"scrub": "start"}})

    def blocks_done() -> float | None:
        if progress := worker(node, "Block scrub worker")["progress"]:
            return bench.blocks * float(progress.rstrip("%")) / 100
        found = own_answer(node, "GetWorkerVariable", {})
        assert found["scrub-last-completed"] not in ("", "never"), node.log_tail()
        assert found["scrub-corruptions_detected"] == "0", node.log_tail()
        return None

    with bench.running(node := bench.copy()) as probe:
        measure_job(bench, {"a scrubbed block": probe}, begin, blocks_done)


def measure_empty(bench: Bench) -> None:
    def begin() -> None:
        node.cli("disk", "remove", old, "--no-wait", "--keep-metadata", timeout=WAIT_SECONDS)

    def blocks_done() -> float | None:
        (job,) = own_answer(node, "GetDiskJobs")["jobs"]
        assert not (job["error"] or job["lostBlocks"]), job
        if job["state"] == "finished":
            return None
        return bench.blocks * job["bytesDone"] / max(job["bytesTotal"], 1)

    node = bench.copy()
    old, new = f"{node.directory}/data", f"{node.directory}/new"
    both = ", ".join(f'{{path = "{path}", capacity = "4T"}}' for path in (old, new))
    configure(node, "data_dir", f"[{both}]")
    with bench.running(node) as probe:
        measure_job(bench, {"a block of an emptied disk": probe}, begin, blocks_done)


def measure_fill(bench: Bench) -> None:
    def begin() -> None:
        (other,) = new.asked("GetClusterStatus")["nodes"]
        (connected,) = old.asked("ConnectClusterNodes", [f"{other['id']}@{other['addr']}"])
        assert connected["success"], connected
        role = {"id": other["id"], "zone": "dc2", "capacity": 100 * 10**9, "tags": []}
        old.asked("UpdateClusterLayout", {"roles": [role]})
        old.asked("ApplyClusterLayout", {"version": old.asked("GetClusterLayout")["version"] + 1})

    def blocks_done() -> float | None:
        done = metric(new, "block_bytes_written") / BLOCK_BYTES
        return done if done < bench.blocks else None

    old, new, secret = bench.copy(), NodeProcess(bench.new_directory()), os.urandom(32).hex()
    for node in (old, new):
        configure(node, "rpc_secret", f'"{secret}"')
        configure(node, "replication_factor", '"auto"')
    with bench.running(old) as sender, bench.running(new) as receiver:
        probes = {"a block, on the new node": receiver, "a block, on the old node": sender}
        measure_job(bench, probes, begin, blocks_done)


# --- stages of a backup


def run_backup(bench: Bench, probe: Probe, title: str, operation: str, body: object) -> Work:
    def is_done() -> bool:
        (status,) = probe.node.asked("GetBackupStatus")["destinations"]
        assert status["lastError"] is None, status["lastError"]
        is_active = status["state"] == "running" or status["isRunRequested"]
        return status["generations"] > before and not is_active

    destinations = probe.node.asked("GetBackupStatus")["destinations"]
    before = sum(each["generations"] for each in destinations)
    with probe.measuring() as work:
        probe.node.asked(operation, body)
        probe.until(is_done)
    bench.show(title, work)
    return work


def file_sizes(folder: Path) -> dict[tuple[Path, int], int]:
    """Return the sizes of files by their paths and the times of their last changes."""
    found = ((path, path.stat()) for path in folder.rglob("*") if path.is_file())
    return {(path, stat.st_mtime_ns): stat.st_size for path, stat in found}


def measure_backup(bench: Bench) -> None:
    with bench.running(node := bench.copy()) as probe:
        (folder := node.directory / "backup").mkdir()
        settings = {"destination": str(folder), "encrypt": False}
        if not bench.options.backup_pack_blocks:
            settings |= {"encrypt": True, "passphrase": PASSPHRASE}
        settings["intervalSeconds"] = 30 * 86_400  # A kept state must not start a run itself.
        work = run_backup(bench, probe, "the first backup", "SetBackupSchedule", settings)
        bench.show_each("a block of the first backup", work, bench.blocks)
        bench.settle(probe)
        node.stop()
        bench.figure("MB in the backup", sum(file_sizes(folder).values()) / 1e6)
        if bench.backed_up.exists():
            shutil.rmtree(bench.backed_up)
        node.directory.rename(bench.backed_up)
        node.directory.mkdir()


def after_first_backup(bench: Bench) -> Path:
    if not bench.backed_up.exists():
        measure_backup(bench)
    kept, asked = (
        (each / FACTS).read_text() for each in (bench.backed_up, bench.options.directory)
    )
    assert kept == asked, f"{bench.state} belongs to another household"
    return bench.backed_up


def measure_nightly(bench: Bench) -> None:
    with bench.running(node := bench.copy(after_first_backup(bench))) as probe:
        photo_bytes, folder = put_photos(node, NIGHTLY_PHOTOS), node.directory / "backup"
        bench.settle(probe)
        before = file_sizes(folder)
        operation = f"StartBackup?destination={quote(str(folder), safe='')}"
        work = run_backup(bench, probe, f"a backup of {NIGHTLY_PHOTOS} new photos", operation, {})
        bench.figure("CPU-s for a nightly backup", work.total("cpu"))
        node.stop()
        sent = sum(size for file, size in file_sizes(folder).items() if file not in before)
    assert sent > photo_bytes, "the photos were not backed up"
    bench.figure("MB sent beyond the photos", (sent - photo_bytes) / 1e6)


def run_preview(bench: Bench, probe: Probe, title: str, request: dict[str, Any]) -> int:
    """Return the number of files that would come back."""
    node, seen = probe.node, []
    start, listing = "RestoreBucket", "ListBucketRestores?"
    if "destination" in request:
        start, listing = "PreviewBackupRestore", "ListBackupRestores?previews=true&"

    def has_ended() -> bool:
        seen.append(node.asked(f"{listing}bucketId={request['bucketId']}")[0])
        return seen[-1]["state"] != "running"

    with probe.measuring() as work:
        node.asked(start, request)
        probe.until(has_ended)
    assert seen[-1]["state"] == "finished", seen[-1]["error"]
    bench.show(title, work)
    print(f"  {len({job['scanned'] for job in seen})} of {len(seen)} polls showed new progress")
    return seen[-1]["restored"]["objects"]


def measure_preview(bench: Bench) -> None:
    folders = neighbouring_folders(bench.count, bench.options.files)
    lost = [file.key for own in folders.values() for file in own][: bench.options.files]
    with bench.running(node := bench.copy(after_first_backup(bench))) as probe:
        request = {"bucketId": node.bucket_id, "to": datetime.now(UTC).isoformat()}
        with client_of(node) as client:
            for key in lost:
                assert client.call("DELETE", BUCKET, key).status == 204
        disk = str(node.directory / "backup")
        run_backup(bench, probe, "a backup", f"StartBackup?destination={quote(disk, safe='')}", {})
        folder = common_folder(*lost)
        backup = {"destination": disk, "bucket": node.bucket_id, "history": True}
        sources = {
            "versions": {"originals": True, "keepNew": True},
            "a backup": backup | {"keepReplaced": True},
        }
        scopes = {"an Undo": {"by": node.key.access_key}, "going back": {"prefix": folder}}
        for (source, options), (kind, scope) in product(sources.items(), scopes.items()):
            title = f"{kind} from {source}"
            assert run_preview(bench, probe, title, request | options | scope) == len(lost)


def measure_restore(bench: Bench) -> None:
    source, directory = after_first_backup(bench), bench.new_directory()
    shutil.copy(source / FACTS, directory)
    with bench.probed(node := Household(directory)) as probe:
        if not bench.options.backup_pack_blocks:
            node.environment["GARAGE_BACKUP_PASSPHRASE"] = PASSPHRASE
        work = probe.run("backup", "restore", str(source / "backup"), "--trial")
        bench.show("a full restore", work)
        bench.show_each("a restored block", work, bench.blocks)
        verdict = node.cli("doctor", "--blocks", timeout=WAIT_SECONDS)
        assert re.search(rf"Sound: \d+ rows and {bench.blocks} block", verdict), verdict
        probe.start()
        expected = list(current_files(bench.count))
        assert list(listed_keys(node)) == sorted(file.key for file in expected)
        read_files(node, some := expected[:: max(1, len(expected) // bench.options.files)])
    print(f"  It is sound and lists all {len(expected):,} files. {len(some):,} were compared.")


STAGES = {
    "start": measure_start,
    "get": measure_get,
    "put": measure_put,
    "rename": measure_rename,
    "delete": measure_delete,
    "scrub": measure_scrub,
    "backup": measure_backup,
    "nightly": measure_nightly,
    "restore": measure_restore,
    "preview": measure_preview,
    "empty": measure_empty,
    "fill": measure_fill,
}


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("directory", type=Path)
    add("stages", nargs="*", metavar="stage")
    add("--files", type=int, default=1000, help="to get, put, rename, delete and compare")
    add("--sample", type=int, metavar="BLOCKS", help="end scrub, empty and fill after so many")
    add("--state", type=Path, help="keeps the first backup for later runs of nightly and restore")
    add("--backup-pack-blocks", type=int, metavar="BLOCKS", help="in a pack of the backup")
    add("--by-task", action="store_true", help="show the counts by task, and the rows by table")
    add("--no-counts", action="store_true", help="measure time and memory without their overhead")
    add("--quiet-seconds", type=float, default=12, help="without work, until a node is quiet")
    options = parser.parse_intermixed_args(arguments)
    if unknown := set(options.stages) - set(STAGES):
        parser.error(f"unknown stages: {', '.join(sorted(unknown))}")
    return options


def measure(options: argparse.Namespace) -> dict[str, float]:
    """Run the stages, and return their figures."""
    with tempfile.TemporaryDirectory(prefix="engine-") as scratch:
        bench = Bench(options, Path(scratch))
        bench.state.mkdir(parents=True, exist_ok=True)
        with (bench.state / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # Runs with the same state take turns.
            for name in options.stages or STAGES:
                print(f"== {name}, at {bench.count:,} files")
                STAGES[name](bench)
    return bench.figures


def main() -> int:
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the nodes are ended too
    figures = measure(parse(sys.argv[1:]))
    return int(any(figures.get(name, 0) > most for name, most in TARGETS.items()))


if __name__ == "__main__":
    sys.exit(main())
