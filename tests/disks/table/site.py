"""Nodes, a bucket of photos and a webhook, as their owner and an S3 client see them.

Every wait goes through the machine, so that the same code works with a simulated clock.
"""

import http.client
import json
import random
import select
import socket
from contextlib import closing, suppress
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer

from tests.support.process import ADMIN_TOKEN, REGION, free_ports
from tests.support.sigv4 import Client, Signer

ANSWER_SECONDS = 60
"""How long S3 clients usually wait."""
ALERT_SECONDS = 300
STEP_SECONDS = 3
"""The longest step of a simulated clock. It is shorter than the timeout of a ping."""
PHOTO_BYTES = 70_000
"""Too large for the node's cache of small blocks."""
CONFIG = """\
metadata_dir = "{metadata}"
data_dir = {data}
replication_factor = {copies}
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secret}"

[s3_api]
api_bind_addr = "127.0.0.1:{s3}"
s3_region = "{region}"

[admin]
api_bind_addr = "127.0.0.1:{admin}"
admin_token = "{token}"
"""


class _Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.server.alerts.append(json.loads(body)["event"])
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class _PatientSocket(socket.socket):
    site = None

    def recv_into(self, *arguments):
        if not self.site.within(ANSWER_SECONDS, lambda: _is_readable(self)):
            raise TimeoutError(f"no answer within {ANSWER_SECONDS} s")
        return super().recv_into(*arguments)


def _is_readable(file):
    poll = select.poll()
    poll.register(file, select.POLLIN)
    return bool(poll.poll(0))


class Node:
    def __init__(self, site, name, disks, copies):
        """The first disk also has the metadata."""
        self.site, self.disks, self.process, self.id = site, disks, None, None
        self.config, self.log = site.folder / f"{name}.toml", site.folder / f"{name}.log"
        self.s3_port, self.admin_port, self.rpc_port = free_ports(3)
        listed = ", ".join(f'{{ path = "{disk.path}/data", capacity = "2G" }}' for disk in disks)
        self.config.touch(0o600)
        self.config.write_text(
            CONFIG.format(
                metadata=disks[0].path / "meta",
                data=f"[{listed}]" if disks[1:] else f'"{disks[0].path}/data"',
                copies=copies,
                rpc=self.rpc_port,
                secret="5e" * 32,
                s3=self.s3_port,
                region=REGION,
                admin=self.admin_port,
                token=ADMIN_TOKEN,
            )
        )
        self.log.touch()

    def start(self, seconds=600):
        """Return whether the node has become ready."""
        known = len(self.log.read_bytes())
        self.process = self.site.machine.spawn(["-c", str(self.config), "server"], self.log)

        def is_ready():
            return b"is ready, node" in self.log.read_bytes()[known:]

        self.site.within(seconds, lambda: is_ready() or not self.is_running)
        return is_ready()

    @property
    def is_running(self):
        return self.process.poll() is None

    def stop(self):
        """Stop it as systemd does."""
        self.process.terminate()
        if not self.site.within(15, lambda: not self.is_running):
            self.process.kill()

    def wait_for_end(self):
        assert self.site.within(60, lambda: not self.is_running), "the node does not end"

    def restart(self):
        self.stop()
        self.wait_for_end()
        assert self.start(), self.log.read_text()

    def cli(self, *words, status=0):
        output = self.site.folder / "command.log"
        output.write_text("")
        command = self.site.machine.spawn(["-c", str(self.config), *map(str, words)], output)
        self.site.within(600, lambda: command.poll() is not None)
        assert command.poll() == status, (words, command.poll(), output.read_text())
        return output.read_text()

    def request(self, target, body=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self.admin_port)) as connection:
            connection.sock = self.site.connect(self.admin_port)
            headers = {"authorization": f"Bearer {ADMIN_TOKEN}"}
            text = None if body is None else json.dumps(body).encode()
            connection.request("GET" if body is None else "POST", target, text, headers)
            reply = connection.getresponse()
            return reply.status, reply.read()

    def ask(self, operation, body=None):
        status, content = self.request(f"/v2/{operation}", body)
        assert status == 200, (operation, status, content)
        return json.loads(content)

    def troubles(self):
        return self.ask("ListClusterTroubles")["troubles"]

    def s3(self, method, key="", body=b"", bucket=None):
        """Each kind of key has its own bucket."""
        bucket = bucket or f"{key.partition('-')[0] or 'photo'}s"
        host = f"127.0.0.1:{self.s3_port}"
        now = datetime.fromtimestamp(self.site.machine.now(), UTC)
        signer = Signer(host, *self.site.key, REGION, now)
        with closing(Client(f"http://{host}", signer)) as client:
            client.connection.sock = self.site.connect(self.s3_port)
            return client.call(method, bucket, key, body=body)


class Site:
    def __init__(self, stack, machine, folder):
        self.machine, self.folder, self.nodes, self.key = machine, folder, [], None
        self.photos = {}
        """The content of each photo whose upload was acknowledged."""
        self.deleted = []
        self._chance = random.Random(1)
        self._webhook = stack.enter_context(HTTPServer(("127.0.0.1", 0), _Receiver))
        self.alerts = self._webhook.alerts = []

    def connect(self, port):
        connection = _PatientSocket()
        connection.site = self
        try:
            connection.connect(("127.0.0.1", port))
        except OSError:
            connection.close()
            raise
        return connection

    def within(self, seconds, condition=bool):
        """Receive alerts until `condition` holds, and return whether it did in time."""
        deadline, step = (
            self.machine.now() + seconds,
            0.05 if condition is not bool else STEP_SECONDS,
        )
        while not condition():
            if self.machine.now() > deadline:
                return False
            self.machine.pause(lambda: _is_readable(self._webhook) or condition(), step)
            step = min(2 * step, STEP_SECONDS)
            if _is_readable(self._webhook):
                self.machine.wait_until_idle()
                self._webhook.handle_request()
        return True

    def eventually(self, seconds, condition):
        """Like `within`, for a condition that makes requests."""
        deadline = self.machine.now() + seconds
        while not condition():
            if self.machine.now() > deadline:
                return False
            self.within(5)
        return True

    def add_node(self, disks, copies=1):
        node = Node(self, f"node-{len(self.nodes)}", disks, copies)
        assert node.start(), node.log.read_text()
        node.id = node.ask("GetClusterStatus")["nodes"][0]["id"]
        if self.nodes:
            address = f"{node.id}@127.0.0.1:{node.rpc_port}"
            for other in (each for each in self.nodes if each.is_running):
                assert other.ask("ConnectClusterNodes", [address])[0]["success"]
        self.nodes.append(node)
        return node

    def set_up(self):
        first = self.nodes[0]
        roles = [
            {"id": node.id, "zone": node.id[:8], "capacity": 2 * 10**9, "tags": []}
            for node in self.nodes
        ]
        first.ask("UpdateClusterLayout", {"roles": roles})
        first.ask("ApplyClusterLayout", {"version": 1})
        assert self.eventually(60, self.is_healthy)
        key = first.ask("CreateKey", {"name": "camera", "allow": {"createBucket": True}})
        self.key = key["accessKeyId"], key["secretAccessKey"]
        assert first.s3("PUT").status == 200
        url = f"http://127.0.0.1:{self._webhook.server_port}/"
        first.ask("UpdateAlertSettings", {"webhook": {"url": url}})

    def is_healthy(self):
        report = self.nodes[0].ask("ListClusterTroubles")
        return not report["troubles"] and not report["notices"]

    def upload(self, node, kind="photo"):
        key, content = f"{kind}-{self._chance.random()}", self._chance.randbytes(PHOTO_BYTES)
        if (status := node.s3("PUT", key, content).status) == 200:
            self.photos[key] = content
        return status

    def download(self, node, key):
        reply = node.s3("GET", key)
        assert reply.status != 200 or reply.body == self.photos[key], f"{key} has changed"
        return reply.status

    def delete(self, node, key):
        """After a 503, the photo may or may not exist."""
        del self.photos[key]
        if (status := node.s3("DELETE", key).status) == 204:
            self.deleted.append(key)
        return status

    def places(self, disk):
        """Return the file and an offset of each photo that is on a disk."""
        found = {}
        for file in disk.local.rglob("*"):
            if "meta" not in file.relative_to(disk.local).parts:
                with suppress(IsADirectoryError, FileNotFoundError):
                    stored = file.read_bytes()
                    for key, content in self.photos.items():
                        if (at := stored.find(content[PHOTO_BYTES // 2 :][:32])) >= 0:
                            found[key] = (disk.path / file.relative_to(disk.local), at)
        return found

    def back_up(self, node=None):
        """Run the scheduled backup now, and return whether it has succeeded."""
        node = node or self.nodes[0]
        node.ask("StartBackup", {})
        assert self.eventually(120, lambda: not node.ask("GetBackupStatus")["isRunning"])
        return node.ask("GetBackupStatus")["lastError"] is None
