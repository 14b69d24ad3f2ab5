"""Runs the manual's examples that users repeat, as printed and twice, against a real node.

The examples of backups, applications and the vault's recovery are repeated by their own tests.
"""

import http.server
import os
import re
import shlex
import subprocess
import threading
from contextlib import closing
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError

from tests.clients.conftest import Site, boto_client, content
from tests.release.features import REMOTE_KEY, remote_server
from tests.services.backup.machine import MANUAL
from tests.services.provisioning.minio_requests import archive, iam_parts
from tests.support.process import PROGRAM, NodeProcess, client_environment
from tests.support.requirements import require_programs

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

REPEATED = {
    "admin-api.md": ["admin-token create"],
    "encryption.md": [
        "photos --enable",
        "put-bucket-encryption",
        "copy-object",
        "--new-buckets",
        "cluster-key list",
        "cluster-key rotate",
    ],
    "export.md": ["export photos /mnt/usb/photos\n"],
    "from-minio.md": ["garage-lite import"],
    "import.md": ["garage-lite import http", "bucket allow"],
    "monitoring.md": ["SendTestAlert"],
    "notifications.md": ["set-target", "put-bucket-notification"],
    "object-lock.md": ["--enable --days", "put-object-lock-conf", "put-object-retention"],
    "presets.md": ["--days 30", "grant-prefix"],
    "install.md": ["bucket allow"],
    "versioning.md": ["--enable", "--prefix 2026/", "purge-writes", "bucket empty"],
    "websites.md": ["bucket website"],
    "mirror.md": ["mirror add", "mirror set"],
}
"""For each page, a text from each example."""
ONCE = re.compile(
    r"\b(key (create|import|delete)|bucket create|create-bucket|add-rule|mirror add)\b"
)
"""Commands that create or delete a named thing. A second run leaves them out."""


def example(page, text):
    blocks = [each.partition("```")[0] for each in (MANUAL / page).read_text().split("```sh\n")[1:]]
    (found,) = (block for block in blocks if text in block)
    return found


class Accepting(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(204)
        self.end_headers()


@pytest.fixture(scope="module")
def elsewhere(tmp_path_factory):
    """What to use in place of the other servers that the examples name."""
    with (
        remote_server(tmp_path_factory.mktemp("remote")) as remote,
        http.server.HTTPServer(("127.0.0.1", 0), Accepting) as webhook,
    ):
        thread = threading.Thread(target=webhook.serve_forever)
        thread.start()
        key_id, secret = REMOTE_KEY.values()
        yield {
            **dict.fromkeys(
                ("http://192.168.1.20:9000", "https://s3.example.com"), remote.node.endpoint
            ),
            **dict.fromkeys(
                ("https://app.example.org", "https://ntfy.sh"),
                f"http://127.0.0.1:{webhook.server_port}",
            ),
            **{f"KEY_ID={old}": f"KEY_ID={key_id}" for old in ("...", "minioadmin")},
            **{f"ACCESS_KEY={old}": f"ACCESS_KEY={secret}" for old in ("...", "minioadmin")},
        }
        webhook.shutdown()
        thread.join()


class Shell:
    """A node with the bucket `photos`, and a shell in which `garage-lite` and `aws` use it."""

    def __init__(self, node, s3, places):
        self.node, self.s3, self._places = node, s3, places

    def run(self, script):
        directory = self.node.directory
        for printed, real in {**self._places, "/mnt/usb": str(directory / "usb")}.items():
            script = script.replace(printed, real)
        hosts = {word.split("/")[2] for word in script.split() if "http" in word and "://" in word}
        assert all(host.startswith("127.0.0.1:") for host in hosts), hosts
        done = subprocess.run(
            ["sh", "-ec", script],
            cwd=directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=280,
        )
        assert done.returncode == 0, f"{script}\n{done.stdout}"
        return done.stdout


@pytest.fixture
def shell(elsewhere, tmp_path):
    require_programs("aws")
    with NodeProcess(tmp_path).running(stop=False) as node:
        key = node.create_key("my-key")
        for name in ("bin", "usb"):
            (tmp_path / name).mkdir()
        (tmp_path / "token.txt").write_text("token")
        (tmp_path / "bin/garage-lite").write_text(f'#!/bin/sh\nexec {shlex.join(PROGRAM)} "$@"\n')
        (tmp_path / "bin/garage-lite").chmod(0o755)
        with closing(boto_client(Site(node.endpoint, key))) as s3:
            s3.create_bucket(Bucket="photos")
            s3.put_object(Bucket="photos", Key="cat.jpeg", Body=content(5000))
            shell = Shell(node, s3, elsewhere)
            env = client_environment(tmp_path, node.endpoint, key)
            shell.environment = env | {
                "PATH": f"{tmp_path}/bin:{env['PATH']}",
                "PYTHONPATH": os.environ.get("PYTHONPATH", ""),
                "GARAGE_CONFIG_FILE": str(node.config),
            }
            yield shell


def prepare(shell, page):
    """Create what the page takes for granted, and return the changes that its examples need."""
    s3 = shell.s3
    if page == "versioning.md":
        stolen = shell.node.create_key("stolen").access_key
        s3.create_bucket(Bucket="backups")
        for bucket in ("photos", "backups"):
            shell.run(f"garage-lite bucket versioning {bucket} --enable")
        now = datetime.now(UTC).isoformat()
        return {"GK31c2f218a2e44f485b94239e": stolen, '"yesterday 18:30"': now}
    if page == "from-minio.md":
        users = archive(iam_parts() | {"svcaccts": {}})
        (shell.node.directory / "minio-iam-info.zip").write_bytes(users)
    if page == "object-lock.md":
        upload = "aws s3api put-object --bucket backups --key disk.img --body token.txt"
        lock = 'aws --endpoint-url "$AWS_ENDPOINT_URL" s3api put-object-retention'
        return {lock: f"{upload}\n{lock}"}
    if page == "install.md":
        s3.delete_object(Bucket="photos", Key="cat.jpeg")
        s3.delete_bucket(Bucket="photos")
    return {"garage-lite mirror remove --yes photos\n": ""}


@pytest.mark.parametrize("page", REPEATED)
def test_examples_work_twice(shell, page):
    changes = prepare(shell, page)
    for text in REPEATED[page]:
        script = example(page, text)
        for printed, real in changes.items():
            script = script.replace(printed, real)
        shell.run(script)
        shell.run("\n".join(line for line in script.splitlines() if not ONCE.search(line)))


def test_doctor_works_twice(shell):
    shell.node.stop()
    for _ in range(2):
        shell.run(example("recovery.md", "doctor --blocks --report"))


def test_objects_leave_an_exposed_key(shell):
    node, s3 = shell.node, shell.s3
    facts = {"ContentType": "a/b", "Metadata": {"colour": "blue"}}
    objects = {"inline": content(9), "a b/é+": content(9000), "large": content(9 << 20)}
    for key, body in objects.items():
        encrypted = {"Bucket": "photos", "Key": key, "ServerSideEncryption": "AES256"}
        s3.put_object(**encrypted, **facts, Body=body, Tagging="a=1")
    s3.create_multipart_upload(**encrypted)
    s3.create_bucket(Bucket="skipped")
    s3.put_object(**encrypted | {"Bucket": "skipped"}, Body=b"not encrypted again")
    key_file = node.directory / "meta/cluster_keys"
    exposed = key_file.read_text().splitlines()[-1]
    shell.run(example("encryption.md", "cluster-key rotate"))
    for _ in range(2):
        shell.run(example("encryption.md", "s3 cp"))
    node.stop()
    key_file.write_text(key_file.read_text().replace(f"{exposed}\n", ""))
    node.start()
    for key, body in objects.items():
        found = s3.get_object(Bucket="photos", Key=key)
        assert found["Body"].read() == body
        assert (facts | {"ServerSideEncryption": "AES256", "TagCount": 1}).items() <= found.items()
    assert "Uploads" not in s3.list_multipart_uploads(Bucket="photos")
    with pytest.raises(ClientError, match=exposed.split()[0]):
        s3.get_object(Bucket="skipped", Key="large")
