"""Runs MinIO's client against a node in a volume, with the key of the manual's compose file."""

from __future__ import annotations

import contextlib
import http.client
import secrets
import subprocess
from urllib.parse import quote

import yaml

from environment import MINIO_CLIENT
from tests.clients.conftest import files_of
from tests.clients.pages import shown
from tests.support.process import Key
from tests.support.requirements import unavailable
from tests.support.volume_process import VolumeProcess

COMMANDS = (
    "mb box/photos",
    "cp cat.jpeg box/photos/",
    "mirror holiday box/photos/holiday",
    "anonymous set download box/photos",
    "ready box",
)


def test_mc_fills_a_public_bucket(tmp_path, tree):
    if not MINIO_CLIENT.exists():
        unavailable("mc is installed only with micromamba")
    compose = yaml.safe_load(shown("../container", "yaml"))
    variables = compose["services"]["garage-lite"]["environment"]
    node = VolumeProcess(tmp_path)
    # The compose file takes the secret from `.env`, which the manual fills with 20 random bytes.
    node.root_key = Key(variables["MINIO_ROOT_USER"], secrets.token_hex(20))
    (tmp_path / "cat.jpeg").write_bytes(b"a cat")
    holiday = tree.rename(tmp_path / "holiday")
    expected = {f"holiday/{name}": content for name, content in files_of(holiday).items()}
    alias = f"alias set box {node.endpoint} {node.root_key.access_key} {node.root_key.secret_key}"
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.start()
        for line in (alias, *COMMANDS):
            done = subprocess.run(
                [MINIO_CLIENT, "--config-dir", tmp_path / "mc", *line.split()],
                cwd=tmp_path,
                env={"HOME": str(tmp_path), "MC_UPDATE": "off"},
                capture_output=True,
                text=True,
                timeout=120,
            )
            assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        visitor = http.client.HTTPConnection("127.0.0.1", node.s3_port)
        cleanup.callback(visitor.close)
        for name, content in {"cat.jpeg": b"a cat", **expected}.items():
            visitor.request("GET", quote(f"/photos/{name}"))
            assert visitor.getresponse().read() == content
