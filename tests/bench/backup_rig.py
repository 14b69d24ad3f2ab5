"""The nodes, the S3 destination and the meter of backup_targets.py."""

import asyncio
import contextlib
import json
import os
import resource
import shutil
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from garage_lite.core.health.backups import BackupRecord
from tests.bench.backup import PASSPHRASE, PASSPHRASES, opened, started
from tests.bench.link_proxy import LinkProxy
from tests.bench.report import AnonymousPeak, Processes
from tests.process import REGION, Key, NodeProcess, free_ports
from tests.waiting import until

YEAR_SECONDS = 366 * 86_400
WAIT_SECONDS = 6 * 3600


@contextlib.contextmanager
def generating(directory):
    """Yield whether the data must be generated, which is so unless that has once succeeded."""
    marker, began = directory / "generated", time.monotonic()
    is_needed = not marker.exists()
    if is_needed:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
    yield is_needed
    if is_needed:
        marker.touch()
        print(f"  generated {directory.name} in {time.monotonic() - began:.0f} s", flush=True)


def node_in(directory):
    directory.mkdir(parents=True, exist_ok=True)
    return NodeProcess(directory)


def change_record(node, change):
    """Change a stopped node's record of its backups."""

    async def store():
        async with opened(node) as running:
            await running.state.set_together(change(BackupRecord.load(running.state.get)).rows())

    asyncio.run(store())


def status_of(node):
    (status,) = node.asked("GetBackupStatus")["destinations"]
    return status


def wait_until_quiet(node):
    """Wait until no backup job runs, and the node has used next to no CPU time for a second."""
    server = Processes([node.process.pid])
    used = [-1.0]

    def is_quiet():
        used.append(server.cpu_seconds())
        return used[-1] - used[-2] < 0.025 and not node.asked("GetBackupStatus")["isRunning"]

    until(is_quiet, WAIT_SECONDS, pause=1)


def schedule(node, destination, **more):
    """Make this the only destination, and wait for its first run and the check that follows."""
    node.asked("SetBackupSchedule", {"remove": True})
    request = {"destination": str(destination), "intervalSeconds": YEAR_SECONDS, "encrypt": True}
    node.asked("SetBackupSchedule", request | {"passphrase": PASSPHRASE} | more)

    def has_ended():
        status = status_of(node)
        assert status["lastError"] is None, status["lastError"]
        return status["lastGood"] and (status["kind"] == "folder" or status["lastVerification"])

    until(has_ended, WAIT_SECONDS, pause=0.5)
    wait_until_quiet(node)


class S3Destination:
    """Another node, behind a proxy that counts the bytes."""

    def __init__(self, server, key):
        self.server, self.key = server, key
        (self._port,) = free_ports(1)
        self._proxy = LinkProxy(("127.0.0.1", server.s3_port), 0, 10**6)
        self.url = f"http://127.0.0.1:{self._port}"
        self.address = f"{self.url}/backups"
        self.fields = {"accessKeyId": key.access_key, "secretAccessKey": key.secret_key}
        self.environment = {
            "BACKUP_ACCESS_KEY_ID": key.access_key,
            "BACKUP_SECRET_ACCESS_KEY": key.secret_key,
            "AWS_ACCESS_KEY_ID": key.access_key,
            "AWS_SECRET_ACCESS_KEY": key.secret_key,
            "AWS_DEFAULT_REGION": REGION,
        }

    def carried(self):
        """Return the bytes that its clients have sent and received so far."""
        return [way.carried_bytes for way in self._proxy.ways]

    def call(self, *request):
        with self.server.s3_client(self.key) as client:
            return client.call(*request)

    @contextlib.contextmanager
    def forwarding(self):
        with asyncio.Runner() as runner:
            listener, loop = (
                runner.run(self._proxy.serve("127.0.0.1", self._port)),
                runner.get_loop(),
            )
            thread = threading.Thread(target=loop.run_forever)
            thread.start()
            try:
                yield
            finally:
                loop.call_soon_threadsafe(loop.stop)
                thread.join()
                listener.close()


@contextlib.contextmanager
def s3_destination(directory):
    server, saved = node_in(directory), directory / "key.json"
    with started(server):
        if not saved.exists():
            server.lay_out()
            saved.write_text(json.dumps(vars(server.create_key("backups"))))
        destination = S3Destination(server, Key(**json.loads(saved.read_text())))
        with destination.forwarding():
            yield destination


@dataclass
class Cost:
    """What a command and the node have used together."""

    seconds: float
    cpu_seconds: float
    node_cpu_seconds: float
    written: int
    """The bytes of the node's write calls."""
    written_to_disk: int
    """The bytes that the node has made the kernel write, without those of files that it removed in
    time."""
    sent: int
    received: int
    node_mib: float
    """The node's peak memory without mapped files."""
    failure: str | None

    def __str__(self):
        return (
            f"{self.seconds:.1f} s, {self.cpu_seconds:.2f} CPU-s ({self.node_cpu_seconds:.2f} in"
            f" the node), {self.written / 1e6:.1f} MB written ({self.written_to_disk / 1e6:.1f} to"
            f" the disk), {self.sent / 1e6:.3f} MB sent, {self.received / 1e6:.3f} MB received,"
            f" node {self.node_mib:.0f} MiB" + (f"; FAILED: {self.failure}" if self.failure else "")
        )


def _counters(server, destination):
    children, written, to_disk = resource.getrusage(resource.RUSAGE_CHILDREN), 0, 0
    for pid in server.all():
        fields = Path(f"/proc/{pid}/io").read_text().replace(":", "").split()
        io = dict(zip(fields[::2], map(int, fields[1::2]), strict=True))
        written += io["wchar"]
        to_disk += io["write_bytes"] - io["cancelled_write_bytes"]
    cpu, carried = server.cpu_seconds(), destination.carried() if destination else (0, 0)
    return [cpu + children.ru_utime + children.ru_stime, cpu, written, to_disk, *carried]


def cost_of(command, node=None, destination=None):
    """Run a command. If it fails, which may be a timeout, wait for the node to finish its work."""
    server = Processes([node.process.pid] if node else [])
    environment = os.environ | PASSPHRASES | (destination.environment if destination else {})
    peak, before, began = AnonymousPeak(server), _counters(server, destination), time.monotonic()
    peak.start()
    done = subprocess.run(
        command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    failure = None
    if done.returncode:
        failure = (done.stderr or done.stdout).strip()[-300:] or f"exit code {done.returncode}"
        if node:
            wait_until_quiet(node)
    seconds, after = time.monotonic() - began, _counters(server, destination)
    peak.done.set()
    peak.join()
    return Cost(seconds, *(b - a for a, b in zip(before, after, strict=True)), peak.mib, failure)
