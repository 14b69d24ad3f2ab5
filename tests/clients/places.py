"""Fixtures that give an application a new, empty place for its files, as the console does."""

from __future__ import annotations

import contextlib
import select
import socket
import socketserver
import ssl
import subprocess
import threading
import time
import uuid
from dataclasses import dataclass
from typing import Any

import pytest

from garage_lite.web.console.handlers.snippets import BucketAccess, snippets
from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import PASSWORD
from tests.e2e.conftest import node
from tests.support.process import CLIENT_PATH, Key
from tests.web.certificates import make_certificate
from tests.web.console.visitor import Visitor

__all__ = ["node", "place", "shell"]

SPIN_UP_SECONDS = 35
DEVICE = "Zoé's laptop"
OTHER_NAMES = {"plain": "Laptop", "symbols": "PC #2 (100%) & co+"}


@dataclass(frozen=True)
class Place:
    site: Site
    """It has a host name, because clients choose path style by themselves for an IP address."""
    bucket: str
    prefix: str
    owner: Any
    """A boto3 client with every right on the bucket."""

    @property
    def path(self) -> str:
        return f"{self.bucket}/{self.prefix}".removesuffix("/")

    def files(self) -> set[str]:
        """Return the names of the stored files, after checking that all are in this place."""
        listed = self.owner.list_objects_v2(Bucket=self.bucket).get("Contents", [])
        keys = [entry["Key"] for entry in listed if not entry["Key"].endswith("/")]
        assert all(key.startswith(self.prefix) for key in keys), keys
        return {key.removeprefix(self.prefix) for key in keys}

    def snippet(self, name: str) -> str:
        site, key = self.site, self.site.key
        values = site.endpoint, site.region, self.bucket, key.access_key, key.secret_key
        found = snippets(BucketAccess(*values, prefix=self.prefix))
        return next(each.text for each in found if each.name == name)


def in_places(*kinds):
    """Run a test in these kinds of `place`, instead of the usual ones."""
    return pytest.mark.parametrize("place", kinds, indirect=True)


@pytest.fixture(params=["bucket", "device", "nested"])
def place(request, node, tmp_path):
    """A whole "bucket", or the folder of a "device" in a bucket with versioning.

    The other kinds are devices too: "nested" is in a member's folder, "plain" and "symbols" have
    OTHER_NAMES, "https" uses TLS, and "asleep" must wait for its first answer.
    """
    kind, bucket = request.param, f"b{uuid.uuid4().hex[:8]}"
    key, prefix = node.create_key(bucket), ""
    with contextlib.ExitStack() as stack:
        owner = stack.enter_context(contextlib.closing(boto_client(Site(node.endpoint, key))))
        owner.create_bucket(Bucket=bucket)
        if kind != "bucket":
            enabled = {"Status": "Enabled"}
            owner.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=enabled)
            key, prefix = _connect_device(node, owner, bucket, kind)
        port, tls = node.s3_port, None
        if kind == "https":
            certificate, private = make_certificate(tmp_path, "node")
            (tmp_path / "trusted.pem").write_bytes(certificate.read_bytes())
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificate, private)
        if kind in ("https", "asleep"):
            wait = _sleeping_disk(tmp_path / "asleep") if kind == "asleep" else lambda: None
            port = stack.enter_context(forwarded(("127.0.0.1", 0), port, wait, tls))
        site = Site(f"{'https' if tls else 'http'}://localhost:{port}", key)
        yield Place(site, bucket, prefix, owner)


def _sleeping_disk(marker):
    """Return a function that waits for a disk, which sleeps whenever the file `marker` exists."""
    marker.touch()
    lock = threading.Lock()

    def wait():
        with lock:
            if marker.exists():
                time.sleep(SPIN_UP_SECONDS)
                marker.unlink()

    return wait


def _connect_device(node, owner, bucket, kind):
    fields = {"name": OTHER_NAMES.get(kind, DEVICE), "place": f"{bucket}/"}
    if kind == "nested":
        owner.put_object(Bucket=bucket, Key="Zoé/")
        bucket_id = node.asked(f"GetBucketInfo?globalAlias={bucket}")["id"]
        node.asked("CreateAccount", {"name": bucket})
        grant = {"bucketId": bucket_id, "folder": "Zoé/", "access": "write"}
        node.asked("AllowBucketAccount", {"name": bucket, **grant})
        fields |= {"account": bucket, "place": f"{bucket}/Zoé/"}
    admin = Visitor(node)
    assert admin.log_in("", PASSWORD).status == 303
    made = admin.ask("POST", "/api/devices", fields)
    return Key.of(made), made["identityBuckets"][0]["prefix"]


@pytest.fixture
def shell(tmp_path):
    """Run a script, which must set the address and the key itself. Returns its output."""
    (home := tmp_path / "home").mkdir()

    def call(script, program="sh", **extra):
        environment = {"PATH": CLIENT_PATH, "HOME": str(home), "LC_ALL": "C.UTF-8"}
        environment |= {"AWS_EC2_METADATA_DISABLED": "true", "MC_UPDATE": "off"}
        if (trusted := tmp_path / "trusted.pem").exists():
            environment["SSL_CERT_FILE"] = str(trusted)
            environment["REQUESTS_CA_BUNDLE"] = str(trusted)
        done = subprocess.run(
            [program, "-ec", script],
            env=environment | extra,
            cwd=tmp_path,
            umask=0o022,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=150,
        )
        assert done.returncode == 0, f"{done.stderr}{done.stdout}\n{script}"
        return done.stdout

    return call


@contextlib.contextmanager
def forwarded(address, port, wait=lambda: None, tls=None):
    """Forward `address` to a port on loopback, and provide the port that listens.

    It calls `wait` before it passes any bytes on.
    """

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self):
            client = tls.wrap_socket(self.request, server_side=True) if tls else self.request
            with client, socket.create_connection(("127.0.0.1", port)) as target:
                other = {client: target, target: client}
                while True:
                    for source in select.select(list(other), [], [])[0]:
                        if not (got := source.recv(65_536)):
                            return
                        wait()
                        other[source].sendall(got)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True
        request_queue_size = 64

    with Server(address, Forwarder) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            thread.join()
