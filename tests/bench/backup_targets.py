"""Measures what a backup costs over the years, and prints each figure beside its target.

    python -m tests.bench.backup_targets DIRECTORY                 all rows, at full size
    python -m tests.bench.backup_targets DIRECTORY browse rebuild --files 1000 10000 100000
    python -m tests.bench.backup_targets DIRECTORY --prepare       only generate the data
    TESTED_PROGRAM=/usr/bin/garage-lite python -m tests.bench.backup_targets DIRECTORY

browse      `backup browse` and `backup restore-files` of one small file, at 20 GB and at 2 TB
rebuild     the first `backup browse` without a cache, at 200 GB and at 2 TB
unchanged   a run without change into an S3 server, beside restic with the same files
changed     a run into a folder after 1 % of the objects changed, with few and with many objects
repair      the daily check and the run after an S3 server has lost one pack
neighbours  `backup restore-files` of a folder of 1,000 files of 2 KB from an S3 server
damage      `export --from-backup` with each file of a backup in turn lost, and with a bit flipped
memory      the node during a backup and 100 large uploads at once

All backups are encrypted. CPU time is that of the command and the node together, and of repeated
commands the median counts. DIRECTORY keeps the data for the next time, also for another version of
the program; at full size that is about 14 GB. The exit code is 1 if a target is missed.
"""

import argparse
import asyncio
import contextlib
import os
import random
import re
import shutil
import sys
import time
from dataclasses import replace
from pathlib import Path

from blake3 import blake3

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.health.backups import BackupRecord, BackupSchedule, Verification
from garage_lite.core.limits import BACKUP_PACK_BYTES
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.secret_file import SecretFile, Secrets
from tests.bench.backup import (
    FOLDER_OBJECTS,
    LARGE_BYTES,
    PASSPHRASE,
    SMALL_BYTES,
    backup,
    key_of,
    started,
    store_random_objects,
)
from tests.bench.backup_rig import (
    WAIT_SECONDS,
    YEAR_SECONDS,
    change_record,
    cost_of,
    generating,
    node_in,
    s3_destination,
    schedule,
    status_of,
    wait_until_quiet,
)
from tests.bench.generated_backup import generate
from tests.bench.report import Processes
from tests.process import PROGRAM
from tests.waiting import until

MB = 10**6
MEMORY_MIB = 120
LINEAR = 1.5
"""Time counts as linear while that for each file grows by at most this factor."""


class Bench:
    def __init__(self, asked):
        self.asked, self.directory = asked, asked.directory.absolute()
        self.lines, self.node_mib, self.is_missed = [], 0, False

    def measure(self, name, command, node=None, destination=None):
        cost = cost_of(command, node, destination)
        self.node_mib = max(self.node_mib, cost.node_mib)
        print(f"  {name}: {cost}", flush=True)
        return cost

    def median(self, name, make_command, node=None, destination=None):
        """`make_command` receives a name that was never used."""
        costs = []
        for _ in range(self.asked.repeat):
            costs.append(self.measure(name, make_command(_new_name()), node, destination))
            if costs[-1].failure:
                return costs[-1]
        return sorted(costs, key=lambda each: each.cpu_seconds)[len(costs) // 2]

    def target(self, name, figure, most, unit, *costs):
        has_failed = any(each.failure for each in costs)
        verdict = "FAILED" if has_failed else "met" if figure <= most else "MISSED"
        self.is_missed |= verdict != "met"
        self.lines.append(f"{name:<66}{figure:9.3f} {unit:<6}target {most:<6g}{verdict}")
        print(self.lines[-1], flush=True)


def _new_name():
    return f"new-{os.urandom(6).hex()}"


def _must(command, node=None, destination=None):
    failure = cost_of(command, node, destination).failure
    assert failure is None, failure


# --- the data


def sparse_backup(bench, files):
    """Return a stopped node that has this destination in its schedule, but never runs it."""
    directory = bench.directory / f"sparse-{files}"
    with generating(directory) as is_needed:
        node, folder = node_in(directory / "node"), directory / "backup"
        if is_needed:
            generate(node, folder, 10, SMALL_BYTES, files - 10)
            secrets = SecretFile(LocalFiles(), str(node.directory / "meta"))
            asyncio.run(secrets.set(str(folder), Secrets(passphrase=PASSPHRASE)))
    now_ms = time.time_ns() // 10**6
    scheduled = BackupSchedule(str(folder), YEAR_SECONDS, now_ms, now_ms, is_encrypted=True)
    scheduled = scheduled._replace(verification=Verification(now_ms, None, True))
    change_record(node, lambda _: BackupRecord((scheduled,)))
    return node, folder


def backed_up_node(bench, objects):
    """Restoring a generated backup is the quickest way to a node with a million objects."""
    directory = bench.directory / f"objects-{objects}"
    with generating(directory) as is_needed:
        node, folder = node_in(directory / "node"), directory / "backup"
        if is_needed:
            generate(node, folder, objects, SMALL_BYTES)
            shutil.rmtree(node.directory)
            node = node_in(node.directory)
            _must(backup(node, "restore", folder))
    change_record(node, lambda _: BackupRecord())
    return node, folder


def filled_node(bench, name, objects, size, *, with_files=False):
    """Return a stopped node without a schedule, and the directory of its data set."""
    directory = bench.directory / f"{name}-{objects}"
    with generating(directory) as is_needed:
        node = node_in(directory / "node")
        if is_needed:
            store_random_objects(
                node, range(objects), size, directory / "files" if with_files else None
            )
    change_record(node, lambda _: BackupRecord())
    return node, directory


def remove_caches(node):
    for path in list(node.directory.rglob("*.sqlite*")):
        path.unlink()


@contextlib.contextmanager
def backed_up_to_s3(node, directory):
    with s3_destination(directory / "server") as destination, started(node):
        schedule(node, destination.address, **destination.fields)
        yield destination


# --- the rows


def browse(bench):
    few, _, many = bench.asked.files
    nodes = {files: sparse_backup(bench, files) for files in (few, many)}
    yield
    costs = {}
    for files, (node, folder) in nodes.items():
        listing = backup(node, "browse", folder, "bench", key_of(few // 2).partition("/")[0] + "/")
        restoring = backup(node, "restore-files", folder, "bench", "--key", key_of(5), "--into")
        with started(node):
            bench.measure(f"{files} files, the first browse", listing, node)
            costs["browse a folder", files] = bench.median(
                f"{files} files, browse", lambda _, words=listing: words, node
            )
            costs["restore one small file", files] = bench.median(
                f"{files} files, restore", lambda into, words=restoring: [*words, into], node
            )
    for name in ("browse a folder", "restore one small file"):
        low, high = costs[name, few], costs[name, many]
        ratio = high.cpu_seconds / low.cpu_seconds
        bench.target(f"{name}: CPU at {many} files against {few}", ratio, 2, "times", low, high)


def rebuild(bench):
    _, few, many = bench.asked.files
    nodes = {files: sparse_backup(bench, files) for files in (few, many)}
    yield
    costs = []
    for files, (node, folder) in nodes.items():
        remove_caches(node)
        with started(node):
            wait_until_quiet(node)
            costs.append(bench.measure(f"{files} files", backup(node, "browse", folder), node))
    low, high = costs
    name = f"rebuild the cache of {many} files"
    bench.target(f"{name}: write calls", high.written / 1e9, 1, "GB", high)
    bench.target(f"{name}: written to the disk", high.written_to_disk / 1e9, 1, "GB", high)
    growth = high.node_cpu_seconds / many / (low.node_cpu_seconds / few)
    bench.target(f"{name}: CPU for each, against {few}", growth, LINEAR, "times", low, high)


def unchanged(bench):
    count = bench.asked.unchanged_files
    node, directory = filled_node(bench, "unchanged", count, SMALL_BYTES, with_files=True)
    with backed_up_to_s3(node, directory) as s3:
        repository = f"s3:{s3.url}/restic"
        restic = ["restic", "--quiet", "--repo", repository, "--cache-dir", directory / "cache"]
        with generating(directory / "cache") as is_needed:
            if is_needed:
                _must([*restic, "init"], None, s3)
        commands = {
            "restic": [*restic, "backup", directory / "files"],
            "backup run": backup(node, "run"),
            "backup create": backup(node, "create", s3.address),
        }
        _must(commands["restic"], None, s3)
        yield
        costs = {}
        for name, words in commands.items():
            measured = None if name == "restic" else node
            _must(words, measured, s3)  # It fills the command's cache.
            wait_until_quiet(node)
            costs[name] = bench.median(name, lambda _, words=words: words, measured, s3)
    theirs = costs.pop("restic")
    for name, cost in costs.items():
        name, ratio = f"{name}, {count} unchanged files", cost.cpu_seconds / theirs.cpu_seconds
        bench.target(f"{name}: CPU against restic", ratio, 0.5, "times", cost, theirs)
        bench.target(f"{name}: received", cost.received / MB, 0.1, "MB", cost)


def changed(bench):
    nodes = {count: backed_up_node(bench, count) for count in bench.asked.objects}
    yield
    costs = []
    for count, (node, folder) in nodes.items():

        def files(folder=folder):
            found = ((path, path.stat()) for path in folder.rglob("*") if path.is_file())
            return {(path, each.st_mtime_ns, each.st_size) for path, each in found}

        with started(node):
            schedule(node, folder)
        before = files()
        store_random_objects(node, random.sample(range(count), count // 100), SMALL_BYTES)
        with started(node):
            wait_until_quiet(node)
            costs.append(bench.measure(f"{count} objects", backup(node, "run"), node))
        written = sum(size for _, _, size in files() - before) / MB
        most = 1.3 * count // 100 * SMALL_BYTES / MB + 5
        bench.target(f"1 % of {count} objects changed: added", written, most, "MB", costs[-1])
    (few, many), (low, high) = nodes, costs
    name, ratio = f"1 % of {many} objects changed", high.cpu_seconds / low.cpu_seconds
    bench.target(f"{name}: CPU against {few}", ratio, many / few, "times", low, high)


def repair(bench):
    count = bench.asked.repair_megabytes * MB // LARGE_BYTES
    node, directory = filled_node(bench, "repair", count, LARGE_BYTES)
    with backed_up_to_s3(node, directory) as s3:
        yield
        node.stop()
        listed = s3.call("GET", "backups", "", "list-type=2&prefix=packs%2F").body.decode()
        packs = re.findall(r"<Key>(.*?)</Key>.*?<Size>(\d+)</Size>", listed)
        lost, _ = max(packs, key=lambda each: int(each[1]))
        assert s3.call("DELETE", "backups", lost).status == 204
        change_record(
            node, lambda record: record.changed(s3.address, verification=None, check=None)
        )
        sent, received = s3.carried()
        node.start()
        check = until(lambda: status_of(node)["lastVerification"], 600, pause=0.01)
        checked = s3.carried()[1]
        print(f"  the daily check: {(checked - received) / MB:.1f} MB received; {check['error']}")
        cost = bench.measure("the next run", backup(node, "run"), node, s3)
        wait_until_quiet(node)
        moved = sum(s3.carried()) - sent - checked
        _must(backup(node, "verify", s3.address), None, s3)
    name = f"repair one lost pack of {len(packs)}: transferred"
    bench.target(name, moved / BACKUP_PACK_BYTES, 3, "packs", cost)


def neighbours(bench):
    count = bench.asked.neighbours_among
    node, directory = filled_node(bench, "neighbours", count, 2000)
    with backed_up_to_s3(node, directory) as s3:
        yield
        prefix, into = key_of(count // 2).partition("/")[0] + "/", _new_name()
        words = "restore-files", s3.address, "bench", "--prefix", prefix, "--into", into
        cost = bench.measure("restore-files", backup(node, *words), node, s3)
        bucket = node.asked(f"GetBucketInfo?globalAlias={into}")
        assert cost.failure or bucket["objects"] == min(count, FOLDER_OBJECTS), bucket
    name = f"restore {bucket['objects']} neighbouring files of 2 KB among {count}: received"
    bench.target(name, cost.received / MB, 10, "MB", cost)


async def _blobs_by_file(folder):
    async with open_repository(Host(), Location(str(folder), PASSPHRASE)) as repository:
        statement = "SELECT kind, name, blob FROM blobs JOIN packs ON id = pack"
        found = {}
        for kind, name, blob in await repository.blobs.scratch.query(statement):
            found.setdefault(folder / pack.path_of(kind, name), set()).add(blob)
        return found


def _hashes(directory):
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): blake3(path.read_bytes()).digest() for path in files}


def damage(bench):
    count = bench.asked.damage_files
    node, directory = filled_node(bench, "damage", count, SMALL_BYTES, with_files=True)
    yield
    folder, exported = directory / _new_name(), directory / "exported"
    for _ in range(3):
        store_random_objects(
            node, random.sample(range(count), count // 100), SMALL_BYTES, directory / "files"
        )
        _must(backup(node, "create", folder, "--encrypt"))
    expected, inside, worst = _hashes(directory / "files"), asyncio.run(_blobs_by_file(folder)), 0
    paths = sorted(path for path in folder.rglob("*") if path.is_file())
    for path in paths:
        content = path.read_bytes()
        at = min(len(b"garage-lite backup\nformat "), len(content) - 1)
        for fault in ("lost", "damaged"):
            path.unlink(missing_ok=True)
            if fault == "damaged":
                path.write_bytes(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
            shutil.rmtree(exported, ignore_errors=True)
            cost_of([*PROGRAM, "export", "bench", exported, "--from-backup", folder])
            lost = [blob for _, blob in expected.items() - _hashes(exported).items()]
            others = sum(blob not in inside.get(path, ()) for blob in lost)
            shown = str(path.relative_to(folder))[:24]
            print(f"  {shown} {fault}: {len(lost)} objects lost, {others} without data there")
            worst = max(worst, others)
        path.write_bytes(content)
    shutil.rmtree(folder)
    name = f"any one of {len(paths)} files damaged or lost: other objects lost, of {count}"
    bench.target(name, worst, 0, "")


def memory(bench):
    original, directory = filled_node(bench, "memory", bench.asked.memory_objects, SMALL_BYTES)
    yield
    work = directory / "work"
    shutil.rmtree(work, ignore_errors=True)
    shutil.copytree(original.directory, work / "node")
    node = node_in(work / "node")
    with started(node):
        key = node.create_key("bench")
        os.environ.update(AWS_ACCESS_KEY_ID=key.access_key, AWS_SECRET_ACCESS_KEY=key.secret_key)
        where = f"--endpoint={node.endpoint}", f"--pid={node.process.pid}", "--bucket=load"
        uploads = [sys.executable, "-m", "tests.bench.s3", *where, "--phases=uploads"]
        bench.measure("100 uploads", uploads, node)
        # The limit keeps the backup's buffers full for as long as the uploads take.
        _must(backup(node, "schedule", work / "backup", "--encrypt", "--bandwidth=2M"))
        until(lambda: any(map(_is_full_pack, work.glob("backup/packs/*/*"))), WAIT_SECONDS)
        cost = bench.measure("100 uploads during a backup", uploads, node)
        if status_of(node)["state"] != "running":
            cost = replace(cost, failure="the backup has ended too early")
        resident = Processes([node.process.pid]).memory_mib("VmHWM")
    print(f"  with mapped files, the peak was {resident:.0f} MiB")
    shutil.rmtree(work)
    bench.target("memory during a backup and 100 uploads", cost.node_mib, MEMORY_MIB, "MiB", cost)


def _is_full_pack(path):
    with contextlib.suppress(FileNotFoundError):  # It was a temporary name.
        return path.stat().st_size > BACKUP_PACK_BYTES // 2
    return False


ROWS = {
    each.__name__: each
    for each in (browse, rebuild, unchanged, changed, repair, neighbours, damage, memory)
}
"""Each row yields once, when its data is ready."""


def parse():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("directory", type=Path)
    parser.add_argument("rows", nargs="*", metavar="ROW")
    parser.add_argument("--prepare", action="store_true", help="only generate the data")
    for option, default, text in (
        ("--files", [10_000, 100_000, 10**6], "of 2 MB: for browse, for rebuild, and for both"),
        ("--objects", [100_000, 10**6], "of 4 KB, for changed"),
        ("--unchanged-files", 50_000, "of 4 KB"),
        ("--repair-megabytes", 200, "in objects of 200 KB"),
        ("--neighbours-among", 20_000, "files of 2 KB in the backup"),
        ("--damage-files", 4000, "of 4 KB"),
        ("--memory-objects", 10_000, "of 4 KB"),
        ("--repeat", 3, "times for browse and unchanged"),
    ):
        count = len(default) if isinstance(default, list) else None
        text = f"{text} [%(default)s]"
        parser.add_argument(option, type=int, nargs=count, default=default, metavar="N", help=text)
    asked = parser.parse_intermixed_args()
    if unknown := {*asked.rows} - {*ROWS}:
        parser.error(f"there is no row {', '.join(sorted(unknown))}")
    return asked


def main():
    bench = Bench(parse())
    for variable, name in (("TMPDIR", "tmp"), ("XDG_CACHE_HOME", "cache")):
        (bench.directory / name).mkdir(parents=True, exist_ok=True)
        os.environ[variable] = str(bench.directory / name)
    for name in bench.asked.rows or ROWS:
        print(name, flush=True)
        with contextlib.closing(ROWS[name](bench)) as row:
            next(row)
            if not bench.asked.prepare:
                next(row, None)
    if bench.node_mib:
        bench.target("memory in all of these", bench.node_mib, MEMORY_MIB, "MiB")
    print("", *bench.lines, sep="\n")
    return int(bench.is_missed)


if __name__ == "__main__":
    sys.exit(main())
