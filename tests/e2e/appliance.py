"""Runs an unconfigured appliance as a process, with all of its files in one directory."""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlencode

from tests.e2e.browser import NAME, PASSWORD
from tests.support.process import Key, NodeProcess, free_ports
from tests.support.waiting import until

START_SECONDS_MAX = 120
"""Startup timeout, generous enough for a busy machine."""


class Appliance(NodeProcess):
    """An appliance process that can be started, stopped and killed repeatedly."""

    program: tuple[str, ...] = (sys.executable, "-m", "garage_lite")

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.storage = directory / "disk"
        self.card = directory / "card"
        self.card.mkdir()
        self.code_file = self.card / "garage-lite-setup.txt"
        self.console_port, self.s3_port, self.rpc_port, self.web_port = free_ports(4)
        self.admin_port = self.console_port
        self.caretaker = directory / "caretaker"
        """Socket path of the privileged service, for tests that start one."""
        self.config = directory / "state" / "garage.toml"
        self.log = directory / "log"
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"http://{NAME}:{self.console_port}"

    def setup_code(self) -> str:
        """Read the setup code from the file on the memory card, as the owner would.

        The file is written after the console starts, so this waits for it.
        """
        until(self.code_file.exists, log=self.log_tail)
        (line,) = (x for x in self.code_file.read_text().splitlines() if "Setup code:" in x)
        return line.split()[-1]

    def start(self) -> None:
        """Start the appliance and wait until its console responds."""
        assert self.process is None, "already running"
        words = [
            *(*self.program, "appliance"),
            *("--directory", str(self.directory / "state")),
            *("--console", f"127.0.0.1:{self.console_port}"),
            *("--s3", f"127.0.0.1:{self.s3_port}"),
            *("--rpc", f"127.0.0.1:{self.rpc_port}"),
            *("--web", f"127.0.0.1:{self.web_port}"),
            *("--card", str(self.card)),
            *("--caretaker", str(self.caretaker)),
        ]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            self._wait_for(self._console_answers)
        except BaseException:
            self.kill()
            raise

    def start_with_node(self) -> None:
        """Start a configured appliance, and wait until its node is running or has failed to start.

        The console responds a little earlier, with 503 on pages that need the node.
        """
        known = len(self.log.read_bytes())
        self.start()
        outcome = re.compile(rb"is ready, node|The node failed to start")
        self._wait_for(lambda: outcome.search(self.log.read_bytes(), known))

    def _wait_for(self, condition: Callable[[], object]) -> None:
        until(condition, START_SECONDS_MAX, pause=0.05, process=self.process, log=self.log_tail)

    def command(self, *words: str) -> str:
        """Run a command that needs no configuration, and return its output."""
        done = subprocess.run(
            [*self.program, *words],
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def create_key(self, name: str) -> Key:
        """Create the key with the CLI, because the tests don't know the admin token."""
        request = json.dumps({"name": name, "allow": {"createBucket": True}})
        key = json.loads(self.cli("json-api", "CreateKey", request))
        return Key(key["accessKeyId"], key["secretAccessKey"])

    def admin_headers(self) -> dict[str, str]:
        return {"authorization": f"Bearer {self._admin_token}"}

    @functools.cached_property
    def _admin_token(self) -> str:
        """An appliance has no token in its configuration, so the CLI creates one."""
        request = json.dumps({"name": "tests", "scope": ["*"]})
        return json.loads(self.cli("json-api", "CreateAdminToken", request))["secretToken"]

    def restart(self) -> None:
        self.stop()
        self.start()

    def _console_answers(self) -> bool:
        """Return whether the console responds to a request for its login page."""
        connection = http.client.HTTPConnection("127.0.0.1", self.console_port, timeout=5)
        with contextlib.closing(connection):
            try:
                connection.request("GET", "/login")
                return connection.getresponse().status > 0
            except OSError, http.client.HTTPException:
                return False

    # --- setup without a browser, for tests of later steps

    def set_up(self, zone: str = "home", finish: bool = False, **cluster: str) -> None:
        """Claim the appliance with PASSWORD and run the wizard until the node can store data.

        `cluster` holds the form fields of the cluster step. With `finish`, complete the wizard and
        create a bucket named "first".
        """
        code = self.setup_code()
        cookie = self._post("/setup/claim", "", code=code, password=PASSWORD)
        self.set_up_claimed(cookie, zone, finish, **cluster)

    def set_up_claimed(
        self, cookie: str, zone: str = "home", finish: bool = False, **cluster: str
    ) -> None:
        self._post("/setup/storage", cookie, place="other", folder=str(self.storage), share="50")
        self._post("/setup/cluster", cookie, **cluster)
        self._post("/setup/place", cookie, zone=zone, name=zone)
        if finish:
            self._post("/setup/bucket", cookie, purpose="backups", bucket="first")
            self._post("/setup/finish", cookie)

    def _post(self, path: str, cookie: str, **fields: str) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self.console_port, timeout=120)
        headers = {
            "Content-Type": "application/x-www-form-urlencoded",
            "Cookie": cookie,
            "Host": f"{NAME}:{self.console_port}",
            "Origin": self.url,
        }
        with contextlib.closing(connection):
            connection.request("POST", path, urlencode(fields), headers)
            answer = connection.getresponse()
            text = answer.read().decode()
        assert answer.status == 303, (path, answer.status, text)
        return answer.getheader("Set-Cookie", "").partition(";")[0]
