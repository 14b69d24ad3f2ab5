"""Runs a real node in its own process, set up through the Admin API.

It is for tests that need the whole program, such as those with real clients or kill -9. It uses
only the program's external interfaces: its command line, its configuration file and its ports.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import hashlib
import http.client
import itertools
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from tests.support.sigv4 import Client, Signer
from tests.support.waiting import until

WITHOUT_ACCESS_TO_ALL = ("setpriv", "--bounding-set=-dac_override,-dac_read_search")
"""Like another user, root then depends on the modes of folders that it does not own."""

PROGRAM = shlex.split(os.environ.get("TESTED_PROGRAM", f"{sys.executable} -m garage_lite"))
"""The command under test.

Set TESTED_PROGRAM to test a frozen build, or to run with the limits of a small board:

    python3 packaging/check.py smallboard dist/garage-lite-0.7.0-amd64
"""
REGION = "garage"
CLIENT_PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
"""Search path for client programs, with those of this environment first."""

PORT_BLOCKS = [range(first, first + 1000) for first in range(12_000, 32_000, 1000)]
"""Each test process reserves one. They lie below the ephemeral ports, because a program needs a
second until it listens, and the kernel could give its port to another one meanwhile."""

NODE_ENVIRONMENT: dict[str, str] = {}
"""Variables that nodes get besides those of this process. tests/conftest.py sets them."""

READY_SECONDS_MAX = 120
STOP_SECONDS_MAX = 10
ANSWER_SECONDS_MAX = 60
ADMIN_TOKEN = "admin-token-of-a-test"

CONFIG = """\
metadata_dir = "{directory}/meta"
data_dir = "{directory}/data"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secret}"

[s3_api]
api_bind_addr = "127.0.0.1:{s3}"
s3_region = "{region}"
root_domain = ".s3.localhost"

[admin]
api_bind_addr = "127.0.0.1:{admin}"
admin_token = "admin-token-of-a-test"
"""


def has_ended(process: int) -> bool:
    """Return whether a process, which need not be our child, has ended and closed its files.

    Its first thread becomes a zombie before the others have ended.
    """
    try:
        status = Path(f"/proc/{process}/status").read_text()
    except FileNotFoundError, ProcessLookupError:
        return True
    return "\nState:\tZ" in status and "\nThreads:\t1\n" in status


@dataclass(frozen=True)
class Key:
    access_key: str
    secret_key: str

    @classmethod
    def of(cls, answer: dict[str, Any]) -> Key:
        """Return the key in a response of the Admin API."""
        return cls(answer["accessKeyId"], answer["secretAccessKey"])


class NodeProcess:
    """A node process and its directory. It can be started, stopped and killed repeatedly.

    Leaving a `with` block kills it, whether or not it runs.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.s3_port, self.admin_port, rpc_port = free_ports(3)
        self.config = directory / "garage.toml"
        self.log = directory / "log"
        self.config.write_text(
            CONFIG.format(
                directory=directory,
                region=REGION,
                secret=hashlib.sha256(str(directory).encode()).hexdigest(),
                s3=self.s3_port,
                admin=self.admin_port,
                rpc=rpc_port,
            )
        )
        self.config.chmod(0o600)
        self.process: subprocess.Popen[bytes] | None = None
        self.environment: dict[str, str] = {}
        """Variables that only this node gets."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @contextlib.contextmanager
    def running(self, *, lay_out: bool = True, stop: bool = True) -> Iterator[Self]:
        """Start the node and give it its role. With `stop`, it must stop cleanly at the end."""
        with self:
            self.start()
            if lay_out:
                self.lay_out()
            yield self
            if stop:
                self.stop()

    @property
    def host(self) -> str:
        return f"127.0.0.1:{self.s3_port}"

    @property
    def endpoint(self) -> str:
        return f"http://{self.host}"

    def signer(self, key: Key, region: str = REGION) -> Signer:
        return Signer(self.host, key.access_key, key.secret_key, region)

    def s3_client(self, key: Key, region: str = REGION, **options: Any) -> Client:
        """Return a client, which the caller closes."""
        return Client(self.endpoint, self.signer(key, region), **options)

    def launch(self) -> None:
        """Start the node without waiting for it."""
        assert self.process is None, "already running"
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*self._command(), "server"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=os.environ | NODE_ENVIRONMENT | self.environment,
            )

    def start(self) -> None:
        """Start the node and wait until its S3 listener responds."""
        self.launch()
        try:
            until(self._answers, READY_SECONDS_MAX, process=self.process, log=self.log_tail)
        except AssertionError:
            if self.process.poll() is None:
                self.kill()
            raise

    def stop(self) -> None:
        """Stop the node with SIGTERM, and assert that it exits cleanly and in time."""
        process, self.process = self.process, None
        assert process is not None, "not running"
        process.send_signal(signal.SIGTERM)
        try:
            status = process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            raise AssertionError(f"did not stop in time:\n{self.log_tail()}") from None
        assert status == 0, f"ended with status {status}:\n{self.log_tail()}"

    def kill(self) -> None:
        """Kill the node with SIGKILL, and wait for the child process of a single-file build too."""
        process, self.process = self.process, None
        if process is None or process.poll() is not None:
            return
        listed = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
        process.kill()
        process.wait()
        until(lambda: all(has_ended(int(child)) for child in listed.split()), STOP_SECONDS_MAX)

    def cli(self, *words: str, timeout: float = 30) -> str:
        """Run a CLI command and return its output. Raises AssertionError if it fails."""
        done = subprocess.run(
            [*self._command(), *words], capture_output=True, text=True, timeout=timeout
        )
        assert done.returncode == 0, f"{' '.join(words)}: {done.stdout}{done.stderr}"
        return done.stdout

    def wait_until_untroubled(self) -> None:
        """Wait until `troubles` succeeds. It fails while a started node still checks its data."""
        command = [*self._command(), "troubles"]
        until(
            lambda: subprocess.run(command, capture_output=True, timeout=30).returncode == 0,
            log=lambda: self.cli("troubles"),
        )

    def _admin_connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=ANSWER_SECONDS_MAX)

    def admin_headers(self) -> dict[str, str]:
        return {"authorization": f"Bearer {ADMIN_TOKEN}"}

    def asked(self, operation: str, body: object = None) -> Any:
        """Return the response of an Admin API operation. With a `body`, the request is a POST."""
        with contextlib.closing(self._admin_connection()) as connection:
            method, text = ("GET", None) if body is None else ("POST", json.dumps(body).encode())
            connection.request(method, f"/v2/{operation}", text, self.admin_headers())
            reply = connection.getresponse()
            content = reply.read()
            assert reply.status == 200, (operation, reply.status, content)
            return json.loads(content)

    def lay_out(self) -> None:
        """Give a fresh node its role."""
        (node,) = self.asked("GetClusterStatus")["nodes"]
        role = {"id": node["id"], "zone": "dc1", "capacity": 100 * 10**9, "tags": []}
        self.asked("UpdateClusterLayout", {"roles": [role]})
        self.asked("ApplyClusterLayout", {"version": 1})

    def create_key(self, name: str) -> Key:
        """Create an access key that may create buckets."""
        return Key.of(self.asked("CreateKey", {"name": name, "allow": {"createBucket": True}}))

    def log_tail(self) -> str:
        return self.log.read_text(errors="replace")[-4000:]

    def _command(self) -> list[str]:
        return [*PROGRAM, "-c", str(self.config)]

    def _connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection("127.0.0.1", self.s3_port, timeout=5)

    def _answers(self) -> bool:
        connection = self._connection()
        with contextlib.closing(connection):
            try:
                connection.request("GET", "/")
                return connection.getresponse().status > 0
            except OSError, http.client.HTTPException:
                return False


def without_secret(node: NodeProcess) -> None:
    """Remove the RPC secret from the node's configuration, as if it had yet to join a cluster."""
    lines = node.config.read_text().splitlines()
    node.config.write_text("\n".join(each for each in lines if "rpc_secret" not in each) + "\n")
    node.config.chmod(0o600)


def free_ports(count: int) -> list[int]:
    """Return free ports that no other process will take before the caller's program binds them."""
    return list(itertools.islice(filter(_is_free, _own_ports()), count))


@functools.cache
def _own_ports() -> Iterator[int]:
    """Reserve a block of ports against all other test processes, and cycle through it.

    The lock is the name of an abstract Unix socket. Like a port, it belongs to the network
    namespace, and the kernel releases it when this process ends.
    """
    for block in PORT_BLOCKS:
        with socket.socket(socket.AF_UNIX) as lock:
            try:
                lock.bind(f"\0garage-lite-test-ports-{block.start}")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                continue
            lock.detach()
            return itertools.cycle(block)
    raise AssertionError(f"more than {len(PORT_BLOCKS)} test processes need ports")


def _is_free(port: int) -> bool:
    with socket.socket() as trying:
        try:
            trying.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def client_environment(home: Path, endpoint: str, key: Key) -> dict[str, str]:
    """Return a minimal environment for an AWS client, without variables that could mislead it."""
    return {
        "PATH": CLIENT_PATH,
        "HOME": str(home),
        "LC_ALL": "C.UTF-8",
        "AWS_ACCESS_KEY_ID": key.access_key,
        "AWS_SECRET_ACCESS_KEY": key.secret_key,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_REGION": REGION,
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_PAGER": "",
    }
