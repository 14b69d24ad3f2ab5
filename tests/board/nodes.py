"""The node under test, within a small board's limits, and the other node that it works with."""

from __future__ import annotations

import contextlib
import http.client
import re
import ssl
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlencode

from tests.support.process import PROGRAM, NodeProcess, free_ports
from tests.support.thumbnail_service import StandIn, unit_command
from tests.support.tiers import ROOT
from tests.web.certificates import make_certificate

LIMITED = [sys.executable, str(ROOT / "packaging" / "check.py"), "smallboard"]


class Peer(NodeProcess):
    """A node without limits, run from the source tree, whose S3 API uses HTTPS."""

    program = (sys.executable, "-m", "garage_lite")

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        super().__init__(directory)
        self.certificate, key = make_certificate(directory, "node")
        self.trust = ssl.create_default_context(cafile=self.certificate)
        self.tls = f'tls_certificate = "{self.certificate}"\ntls_key = "{key}"\n'
        self.config.write_text(
            self.config.read_text().replace("[s3_api]\n", f"[s3_api]\n{self.tls}")
        )

    @property
    def endpoint(self):
        return f"https://127.0.0.1:{self.s3_port}"

    def set_up(self):
        self.start()
        self.lay_out()
        self.key = self.create_key("load")

    def create_bucket(self, name):
        """Create a bucket for this node's key, and return its id."""
        with self.s3(name) as call:
            call("PUT")
        return self.asked(f"GetBucketInfo?globalAlias={name}")["id"]

    @contextlib.contextmanager
    def s3(self, bucket):
        """Provide a function that sends requests on one connection, and asserts their success."""
        with self.s3_client(self.key, tls=self.trust) as client:

            def call(method, key="", **options):
                reply = client.call(method, bucket, key, **options)
                assert reply.status < 300, (method, bucket, key, reply.status, reply.body)
                return reply

            yield call

    def store(self, bucket, files):
        with self.s3(bucket) as call:
            for key, content in files.items():
                call("PUT", key, body=content)

    def check(self, bucket, files):
        """Assert that the bucket has exactly these files, and return their size."""
        with self.s3(bucket) as call:
            assert listed(call) == sorted(files), bucket
            return sum(verified(call("GET", key).body, files[key]) for key in files)

    def asked_itself(self, operation, body=None):
        """Return this node's part of the response of an operation for several nodes."""
        answer = self.asked(f"{operation}?node=self", body)
        assert not answer["error"], answer
        return next(iter(answer["success"].values()))

    def connect(self, port):
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=self.trust)

    def _connection(self):
        return self.connect(self.s3_port)

    def _command(self):
        return [*self.program, "-c", str(self.config)]


class Board(Peer):
    """The program under test. It also serves websites and the console with HTTPS."""

    program = PROGRAM if "smallboard" in PROGRAM else (*LIMITED, *PROGRAM)

    def __init__(self, directory: Path, thumbnail_service: StandIn) -> None:
        super().__init__(directory)
        self.thumbnail_service, thumbnail_service.behave = thumbnail_service, convert_within_limits
        self.web_port, self.console_port = free_ports(2)
        with self.config.open("a") as file:
            file.write(f'[console]\nbind_addr = "127.0.0.1:{self.console_port}"\n{self.tls}')
            file.write(f'[s3_web]\nbind_addr = "127.0.0.1:{self.web_port}"\n{self.tls}')
            file.write('root_domain = ".web.localhost"\n')

    def set_up(self):
        super().set_up()
        self.log_in("/setup/claim", code=(self.directory / "meta/setup-code").read_text().strip())

    def log_in(self, path="/login", **fields):
        """Return the headers of a new session in the console."""
        headers = {"Origin": f"https://127.0.0.1:{self.console_port}", "X-Garage-Lite": "1"}
        form = urlencode({"password": "seven green kettles on a shelf", **fields})
        kind = {"Content-Type": "application/x-www-form-urlencoded"}
        with contextlib.closing(self.connect(self.console_port)) as connection:
            connection.request("POST", path, form, headers | kind)
            response = connection.getresponse()
            assert response.status == 303, (path, response.status, response.read())
            return headers | {"Cookie": response.headers["Set-Cookie"].partition(";")[0]}


def convert_within_limits(connection):
    """Run libvips in a cgroup of its own, as systemd does, with the same limits as the node."""
    subprocess.run([*LIMITED, *unit_command()], stdin=connection, stdout=connection, check=True)


def listed(call):
    return re.findall("<Key>(.*?)</Key>", call("GET", query="list-type=2").body.decode())


def verified(received, expected):
    """Assert that the content is right, and return its size."""
    assert received == expected, f"{len(received)} bytes differ from the {len(expected)} stored"
    return len(received)
