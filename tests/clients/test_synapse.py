"""Tests that a real Matrix Synapse stores media in a bucket with synapse-s3-storage-provider."""

from __future__ import annotations

import hashlib
import json
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.clients.conftest import Run, Site, boto_client, content
from tests.clients.pages import ours, shown
from tests.clients.programs import application
from tests.clients.servers import follow_page, snippet
from tests.support.node_fixtures import running_node
from tests.support.process import free_ports
from tests.support.waiting import until

__all__ = ["running_node"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]


BUCKET = "synapse-media"
HOMESERVER = """\
server_name: localhost
pid_file: {directory}/pid
report_stats: false
suppress_key_server_warning: true
signing_key_path: {directory}/signing.key
macaroon_secret_key: a
form_secret: b
media_store_path: {directory}/media
enable_registration: true
enable_registration_without_verification: true
trusted_key_servers: []
listeners:
  - port: {port}
    type: http
    bind_addresses: ["127.0.0.1"]
    resources:
      - names: [client, media]
database:
  name: sqlite3
  args:
    database: {directory}/homeserver.db
"""


class Homeserver:
    def __init__(self, directory: Path, providers: str) -> None:
        (self.port,) = free_ports(1)
        self.media = directory / "media"
        self.config = directory / "homeserver.yaml"
        self.config.write_text(HOMESERVER.format(directory=directory, port=self.port) + providers)
        program = [application("synapse_homeserver"), "-c", str(self.config)]
        subprocess.run([*program, "--generate-keys"], check=True, cwd=directory, timeout=60)
        self.log = directory / "log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(program, cwd=directory, stdout=log, stderr=log)
        self.token = ""

    def register(self) -> None:
        """Wait until the homeserver responds, then register a user."""
        until(self._answers, pause=0.2, process=self.process, log=self.log.read_text)
        auth = {"auth": {"type": "m.login.dummy"}, "username": "u", "password": "a password"}
        answer = self.call("POST", "/_matrix/client/v3/register", json.dumps(auth).encode())
        self.token = json.loads(answer)["access_token"]

    def _answers(self) -> bool:
        try:
            self.call("GET", "/_matrix/client/versions")
        except OSError:
            return False
        return True

    def call(
        self, method: str, path: str, body: bytes | None = None, kind: str = "application/json"
    ) -> bytes:
        headers = {"Content-Type": kind}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        url = f"http://127.0.0.1:{self.port}{path}"
        request = urllib.request.Request(url, body, headers, method=method)
        with urllib.request.urlopen(request, timeout=30) as answer:
            got: bytes = answer.read()
        return got

    def upload(self, body: bytes) -> str:
        answer = self.call("POST", "/_matrix/media/v3/upload?filename=a", body, "image/x-raw")
        return str(json.loads(answer)["content_uri"]).removeprefix("mxc://")

    def download(self, media: str) -> bytes:
        return self.call("GET", f"/_matrix/client/v1/media/download/{media}")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(30)


@pytest.fixture
def site(node) -> Site:
    return follow_page(node, "synapse")


@pytest.fixture
def s3(site: Site) -> Iterator[Any]:
    with closing(boto_client(site)) as client:
        yield client


@pytest.fixture
def homeserver(site: Site, tmp_path: Path) -> Iterator[Homeserver]:
    directory = tmp_path / "synapse"
    directory.mkdir()
    made = Homeserver(directory, snippet("synapse", site, BUCKET))
    try:
        made.register()
        yield made
    finally:
        made.stop()


def test_media_go_into_the_bucket_and_come_back(
    homeserver: Homeserver, run: Run, site: Site, s3: Any
) -> None:
    """This includes media that the upload script uploads or removes from the local disk."""
    bodies = [content(size, size) for size in (1, 40_000, 9 * 2**20)]
    media = {homeserver.upload(body): body for body in bodies}
    stored = {
        hashlib.sha256(s3.get_object(Bucket=BUCKET, Key=entry["Key"])["Body"].read()).digest()
        for entry in s3.list_objects_v2(Bucket=BUCKET)["Contents"]
    }
    assert stored == {hashlib.sha256(body).digest() for body in bodies}

    local = [path for path in homeserver.media.rglob("*") if path.is_file()]
    assert len(local) == len(bodies)
    local[0].unlink()
    script = ours(
        shown("synapse", "sh", 1),
        site,
        {
            "/var/lib/synapse/media": str(homeserver.media),
            "/etc/synapse/homeserver.yaml": str(homeserver.config),
            "media 1h ": "media 0s ",
            "s3_media_upload": application("s3_media_upload"),
        },
    )
    time.sleep(0.1)  # make the media older than 0 seconds
    for _ in range(2):
        run("sh", "-ec", script)
    assert [path for path in homeserver.media.rglob("*") if path.is_file()] == []

    for name, body in media.items():
        assert homeserver.download(name) == body
    with pytest.raises(urllib.error.HTTPError) as caught:
        homeserver.download("localhost/absent")
    assert caught.value.code == 404
    caught.value.close()

    lost = content(70_000)  # simulates media stored before the bucket existed
    name = homeserver.upload(lost)
    (entry,) = [
        entry
        for entry in s3.list_objects_v2(Bucket=BUCKET)["Contents"]
        if entry["Size"] == len(lost)
    ]
    s3.delete_object(Bucket=BUCKET, Key=entry["Key"])
    time.sleep(0.1)
    told = run("sh", "-ec", script)
    assert "Uploaded 1 files" in told
    assert homeserver.download(name) == lost
