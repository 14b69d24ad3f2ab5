"""Node processes that run the code of a chosen source tree, and an HTTP client for them."""

import contextlib
import http.client
import json
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlencode

from tests.cluster.machines import Machine
from tests.cluster.processes import ClusterNode
from tests.e2e.appliance import Appliance
from tests.support import forked_starts
from tests.support.process import free_ports
from tests.support.sigv4 import Reply
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[2]
LOOPBACK = Machine("127.0.0.1")
RPC_SECRET = "5e" * 32

_LAUNCHER = """\
import os, runpy, sys
sys.path.insert(0, sys.argv.pop(1))
import garage_lite
print(f"process {os.getpid()} runs {garage_lite.__path__[0]}", file=sys.stderr, flush=True)
exec(sys.argv.pop(1))
runpy.run_module("garage_lite", run_name="__main__")
"""
_FOR_RELEASES = """\
import errno, socket, sqlite3
def connect(path, timeout=5.0, *, open=sqlite3.connect, **options):
    return open(path, timeout=timeout, **options)
sqlite3.connect = connect
vars(socket).setdefault("TCP_NOTSENT_LOWAT", 25)
if not hasattr(os, "RWF_NOWAIT"):
    def preadv(descriptor, buffers, offset, flags=0, *, read=os.preadv):
        if flags:
            raise BlockingIOError(errno.EAGAIN, "it is not in the page cache")
        return read(descriptor, buffers, offset)
    os.RWF_NOWAIT, os.preadv = 8, preadv
"""
"""What earlier releases need of Debian 12's Python, with which they were frozen: SQLite's timeout
as a positional argument, and two constants that other builds may lack."""


def program(tree, preamble=""):
    """Return the command that runs the package in `tree`, whichever one is installed.

    `preamble` is Python code that runs first.
    """
    if tree != ROOT:
        preamble = _FOR_RELEASES + preamble
    return (sys.executable, "-c", _LAUNCHER, str(tree), preamble)


forked_starts.COMMANDS.append(program(ROOT))


class TreeNode(ClusterNode):
    """A cluster node that runs the code in `tree` and also serves K2V and websites."""

    tree = ROOT
    preamble = ""
    extra_settings = ""
    """Top-level lines to add to the configuration file."""

    def __init__(self, directory, copies=3, machine=LOOPBACK):
        directory.mkdir(exist_ok=True)
        self.k2v_port, self.web_port = free_ports(2)
        super().__init__(directory, machine, copies, secret=RPC_SECRET)

    def configure(self, **changes):
        super().configure(**changes)
        self.config.write_text(
            f"{self.extra_settings}{self.config.read_text()}\n"
            f'[k2v_api]\napi_bind_addr = "127.0.0.1:{self.k2v_port}"\n\n'
            f'[s3_web]\nbind_addr = "127.0.0.1:{self.web_port}"\n'
        )

    def running_tree(self):
        """Return the tree from which the running process imported the package."""
        prefix = f"process {self.process.pid} runs "
        lines = self.log.read_text(errors="replace").splitlines()
        paths = [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]
        return Path(paths[-1]).parent

    def _command(self):
        return [*self.machine.prefix, *program(self.tree, self.preamble), "-c", str(self.config)]


class WizardNode(Appliance):
    """An appliance that runs the code in this tree."""

    program = program(ROOT)

    def __init__(self, directory):
        super().__init__(directory)
        (self.k2v_port,) = free_ports(1)

    def start(self):
        """Start the process. If the node is already set up, wait for its S3 listener too."""
        super().start()
        if self.config.exists():
            until(self._is_healthy, log=self.log_tail)

    def _is_healthy(self):
        return self._answers() and request(self.admin_port, "GET", "/health").status == 200

    def _command(self):
        return [*self.program, "-c", str(self.config)]


def wait_until_healthy(cluster):
    """Wait until every node sees all nodes as connected and none as recovering."""
    nodes = cluster.nodes
    cluster.until(lambda: all(n.asked("GetClusterHealth")["status"] == "healthy" for n in nodes))


def damage_found(node, *, may_lag=False):
    """Run `doctor` on a stopped node, and return each finding of damage as a line of text.

    Unless the node `may_lag`, that includes whatever it lacks because it is behind.
    """
    report = node.directory / "doctor.json"
    report.unlink(missing_ok=True)
    command = [*program(ROOT), "-c", node.config, "doctor", "--blocks", "--report", report]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode in (0, 1) and report.exists(), done.stderr
    result = json.loads(report.read_text())
    assert result["facts"]["blockFiles"] > 0
    harmless = ("note", "behind") if may_lag else ("note",)
    found = [f for f in result["findings"] if f["gravity"] not in harmless]
    assert found or done.returncode == 0, done.stdout
    return [f"{f['where']}: {f['text']}" for f in found]


def request(port, method, target, headers=None, body=None):
    """Send one request to a local port, on a connection of its own."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    with contextlib.closing(connection):
        connection.request(method, target, body or None, headers or {})
        response = connection.getresponse()
        names = {name.lower(): value for name, value in response.getheaders()}
        return Reply(response.status, names, response.read())


def post_form(node, path, **fields):
    """Submit a form of the console as a browser does."""
    headers = {
        "Content-Type": "application/x-www-form-urlencoded",
        "Origin": f"http://127.0.0.1:{node.admin_port}",
    }
    return request(node.admin_port, "POST", path, headers, urlencode(fields))


def console_session(node, login):
    """Return a function that calls the console's routes with the cookie of the reply `login`."""
    headers = {
        "Cookie": login.headers["set-cookie"].partition(";")[0],
        "Origin": f"http://127.0.0.1:{node.admin_port}",
        "X-Garage-Lite": "1",
    }

    def call(method, path, body=None):
        reply = request(node.admin_port, method, path, headers, body and json.dumps(body))
        assert reply.status == 200, reply
        return json.loads(reply.body)

    return call
