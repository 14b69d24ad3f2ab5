"""End-to-end tests of K2V, with requests signed by botocore."""

from __future__ import annotations

import base64
import hashlib
import http.client
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.support.process import REGION, Key, NodeProcess, free_ports
from tests.support.sigv4 import Reply

TOKEN = "X-Garage-Causality-Token"


@pytest.fixture(name="node")
def k2v_node(tmp_path: Path) -> Iterator[tuple[NodeProcess, str, Key]]:
    """Provide a node, its K2V address, and a key that can read and write the bucket `mail`."""
    process = NodeProcess(tmp_path)
    address = f"127.0.0.1:{free_ports(1)[0]}"
    text = process.config.read_text()
    process.config.write_text(f'{text}\n[k2v_api]\napi_bind_addr = "{address}"\n')
    with process.running():
        key = process.create_key("k2v")
        process.cli("bucket", "create", "mail")
        process.cli("bucket", "allow", "--read", "--write", "--key", key.access_key, "mail")
        yield process, address, key


def call(
    address: str, key: Key, method: str, target: str, body: bytes = b"", token: str = ""
) -> Reply:
    headers = {"X-Amz-Content-SHA256": hashlib.sha256(body).hexdigest()}
    if token:
        headers[TOKEN] = token
    request = AWSRequest(method, f"http://{address}{target}", headers, body)
    SigV4Auth(Credentials(key.access_key, key.secret_key), "k2v", REGION).add_auth(request)
    with closing(http.client.HTTPConnection(address, timeout=20)) as connection:
        connection.request(method, target, body or None, dict(request.headers))
        response = connection.getresponse()
        return Reply(response.status, dict(response.getheaders()), response.read())


def test_items_survive_the_node(node: tuple[NodeProcess, str, Key]) -> None:
    process, address, key = node
    item = "/mail/in%20box?sort_key=%C3%A9"
    assert call(address, key, "PUT", item, b"one").status == 204
    token = call(address, key, "GET", item).headers[TOKEN]
    assert call(address, key, "PUT", item, b"two", token).status == 204
    process.kill()
    process.start()
    assert json.loads(call(address, key, "GET", item).body) == [base64.b64encode(b"two").decode()]
    (entry,) = json.loads(call(address, key, "GET", "/mail").body)["partitionKeys"]
    assert entry == {"pk": "in box", "entries": 1, "conflicts": 0, "values": 1, "bytes": 3}
    with pytest.raises(AssertionError, match="not empty|K2V items"):
        process.cli("bucket", "delete", "--yes", "mail")
