"""Measures a first encrypted backup and a full restore.

    python -m tests.bench.backup DIRECTORY cpu --megabytes 1000
    python -m tests.bench.backup DIRECTORY link --megabytes 400
    python -m tests.bench.backup DIRECTORY scale --objects 100000 1000000

cpu     a first backup and a full restore of 200 KB objects take at most restic's CPU time
link    a backup to a friend over 200 ms and 50 Mbps uses 85 % of the link
scale   the node stays within 128 MiB, and the time grows linearly

DIRECTORY must not exist, and is removed afterwards.
"""

import argparse
import asyncio
import contextlib
import os
import resource
import shutil
import subprocess
import sys
import time
from pathlib import Path

from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.node import Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.bench.usage import AnonymousPeak, Processes
from tests.support.objects import put
from tests.support.process import PROGRAM, NodeProcess, free_ports
from tests.support.waiting import until

LARGE_BYTES = 200_000
SMALL_BYTES = 4000
"""Too large to be stored inline, so every object has a block."""
FOLDER_OBJECTS = 1000
LINK_MBPS = 50
PASSPHRASE = "the passphrase of a benchmark, and of nothing else"
PASSPHRASES = dict.fromkeys(("GARAGE_BACKUP_PASSPHRASE", "RESTIC_PASSWORD"), PASSPHRASE)


def new_node(directory):
    directory.mkdir()
    return NodeProcess(directory)


def key_of(number):
    return f"{number // FOLDER_OBJECTS:04}/{number:08}"


def opened(node):
    """Run a stopped node in this process, without its listeners and its schedules."""
    config = load(str(node.config), GlobalFlags())
    platform = Platform(LocalFiles(), SystemClock(), SystemEntropy())
    key = load_or_create_node_key(platform.files, config.metadata_dir, platform.entropy)
    return running_node(config, key, platform)


def store_random_objects(node, numbers, size, files=None):
    """Store random objects in a stopped node, and the same in the directory `files`."""
    numbers = iter(numbers)

    async def put_some(running, bucket):
        for number in numbers:
            name, content = key_of(number), os.urandom(size)
            await put(running, bucket, name, content)
            if files is not None:
                (files / name).parent.mkdir(parents=True, exist_ok=True)
                (files / name).write_bytes(content)

    async def put_all():
        async with opened(node) as running:
            await running.layout.use_single_node(1 << 40)
            if not running.catalog.buckets():
                await running.buckets.create(global_alias="bench")
            bucket = running.catalog.resolve("bench")
            await asyncio.gather(*(put_some(running, bucket) for _ in range(32)))

    asyncio.run(put_all())


@contextlib.contextmanager
def started(node):
    with node.running(lay_out=False):
        yield


def measure(name, command, node=None):
    """Run a command, and return the CPU time that it and a running node took together."""
    server = Processes([node.process.pid] if node else [])
    before, began = _children_cpu() + server.cpu_seconds(), time.monotonic()
    with subprocess.Popen(
        command, env=os.environ | PASSPHRASES, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as process:
        peaks = [AnonymousPeak(Processes([process.pid])), AnonymousPeak(server)]
        for peak in peaks:
            peak.start()
        output, _ = process.communicate()
    for peak in peaks:
        peak.done.set()
        peak.join()
    assert process.returncode == 0, output.decode()
    cpu = _children_cpu() + server.cpu_seconds() - before
    in_node = f", node {peaks[1].mib:.0f} MiB" if node else ""
    print(
        f"  {name}: {time.monotonic() - began:.1f} s, {cpu:.2f} s of CPU,"
        f" command {peaks[0].mib:.0f} MiB{in_node}",
        flush=True,
    )
    return cpu


def _children_cpu():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def backup(node, *words):
    return [*PROGRAM, "-c", node.config, "backup", *words]


def scheduled_backup(node, destination):
    """Let the node itself make a first backup, and return the time that it took."""
    server, began = Processes([node.process.pid]), time.monotonic()
    before, peak = server.cpu_seconds(), AnonymousPeak(server)
    peak.start()
    subprocess.run(
        backup(node, "schedule", destination, "--encrypt"),
        env=os.environ | PASSPHRASES,
        stdout=subprocess.DEVNULL,
        check=True,
    )

    def is_done():
        (status,) = node.asked("GetBackupStatus")["destinations"]
        assert status["lastError"] is None, status["lastError"]
        return status["lastGood"]

    until(is_done, 24 * 3600, pause=0.5)
    seconds, cpu = time.monotonic() - began, server.cpu_seconds() - before
    peak.done.set()
    peak.join()
    print(
        f"  scheduled backup: {seconds:.1f} s, {cpu:.2f} s of CPU, node {peak.mib:.0f} MiB",
        flush=True,
    )
    return seconds, cpu


def compare_cpu(directory, asked):
    node, restored = new_node(directory / "node"), new_node(directory / "restored")
    files, folder = directory / "files", directory / "backup"
    count = asked.megabytes * 10**6 // LARGE_BYTES
    store_random_objects(node, range(count), LARGE_BYTES, files)
    restic = ["restic", "--quiet", "--repo", directory / "restic", "--cache-dir", directory / "c"]
    subprocess.run([*restic, "init"], env=os.environ | PASSPHRASES, check=True, capture_output=True)
    cpu = {"restic backup": measure("restic backup", [*restic, "backup", files])}
    target = ["--target", directory / "restic-restored"]
    cpu["restic restore"] = measure("restic restore", [*restic, "restore", "latest", *target])
    with started(node):
        cpu["backup"] = measure("backup", backup(node, "create", folder, "--encrypt"), node)
        _, cpu["scheduled backup"] = scheduled_backup(node, directory / "scheduled")
    cpu["restore"] = measure("restore", backup(restored, "restore", folder))
    for name, seconds in cpu.items():
        print(f"{name}: {seconds * 1e9 / (count * LARGE_BYTES):.1f} CPU-s/GB")


@contextlib.contextmanager
def behind_slow_link(node):
    """Make a stopped node publish the address of a proxy that delays and limits its links."""
    text, (port,) = node.config.read_text(), free_ports(1)
    line = next(each for each in text.splitlines() if each.startswith("rpc_public_addr"))
    node.config.write_text(text.replace(line, f'rpc_public_addr = "127.0.0.1:{port}"'))
    addresses = f"127.0.0.1:{port}", line.split('"')[1]
    command = [sys.executable, "-m", "tests.cluster.link_proxy", *addresses, f"--mbps={LINK_MBPS}"]
    with subprocess.Popen([*command, "--delay-ms=100"]) as proxy:
        try:
            yield
        finally:
            proxy.terminate()


def use_link(directory, asked):
    guest, host = new_node(directory / "guest"), new_node(directory / "host")
    count = asked.megabytes * 10**6 // LARGE_BYTES
    store_random_objects(guest, range(count), LARGE_BYTES)
    store_random_objects(host, (), 0)
    with behind_slow_link(host), behind_slow_link(guest), started(host), started(guest):
        code = host.asked("InviteFriend", {"name": "guest", "space": 10**7 * asked.megabytes})
        guest.asked("AddFriend", {"code": code["code"], "name": "host"})
        until(lambda: guest.asked("ListFriends")[0]["state"] == "online")
        seconds, _ = scheduled_backup(guest, "friend:host")
    share = count * LARGE_BYTES * 8 / seconds / (LINK_MBPS * 1e6)
    assert share < 1, "the backup did not go through the proxy"
    print(
        f"the objects' bytes used {share:.0%} of the link, from the command to the end of the run"
    )


def scale(directory, asked):
    for count in asked.objects:
        print(f"{count} objects", flush=True)
        node, restored = new_node(directory / "node"), new_node(directory / "restored")
        folder = directory / "backup"
        store_random_objects(node, range(count), SMALL_BYTES)
        with started(node):
            scheduled_backup(node, folder)
        measure("restore", backup(restored, "restore", folder))
        for path in (folder, node.directory, restored.directory):
            shutil.rmtree(path)


def main():
    loads = {
        "cpu": compare_cpu,
        "link": use_link,
        "scale": scale,
    }
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("directory", type=Path)
    parser.add_argument("loads", nargs="+", choices=loads)
    parser.add_argument("--megabytes", type=int, default=1000, help="for cpu and link")
    parser.add_argument("--objects", type=int, nargs="+", default=[100_000], help="of 4 KB each")
    asked = parser.parse_args()
    for name in asked.loads:
        asked.directory.mkdir(parents=True)
        try:
            loads[name](asked.directory.absolute(), asked)
        finally:
            shutil.rmtree(asked.directory)


if __name__ == "__main__":
    main()
