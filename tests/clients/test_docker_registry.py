"""Tests that a real Docker registry, set up as the manual says, stores and deletes images."""

from __future__ import annotations

import contextlib
import hashlib
import http.client
import json
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.clients.conftest import Run, Site, boto_client, content
from tests.clients.pages import ours, shown
from tests.clients.servers import follow_page
from tests.support.node_fixtures import running_node
from tests.support.process import client_environment, free_ports
from tests.support.requirements import require_programs
from tests.support.waiting import until

__all__ = ["running_node"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

MIB = 2**20


def responds(url):
    try:
        urllib.request.urlopen(url, timeout=5).close()
    except OSError, http.client.HTTPException:
        return False
    return True


@pytest.fixture
def site(node) -> Site:
    return follow_page(node, "docker-registry")


@pytest.fixture
def registry(site: Site, tmp_path: Path) -> Iterator[str]:
    require_programs("docker-registry")
    (port,) = free_ports(1)
    config = tmp_path / "registry.yml"
    places = {"127.0.0.1:5000": f"127.0.0.1:{port}"}
    config.write_text(ours(shown("docker-registry", "yaml"), site, places))
    environment = client_environment(tmp_path, site.endpoint, site.key)
    environment["OTEL_TRACES_EXPORTER"] = "none"  # Version 3 sends traces by default.
    with (tmp_path / "log").open("wb") as log:
        process = subprocess.Popen(
            ["docker-registry", "serve", config], env=environment, stdout=log, stderr=log
        )
    url = f"http://127.0.0.1:{port}/v2/"
    try:
        until(lambda: responds(url), process=process, log=(tmp_path / "log").read_text)
        yield url
    finally:
        process.terminate()
        process.wait(10)


def ask(method: str, url: str, body: bytes | None = None, kind: str = "*/*") -> tuple[Any, bytes]:
    headers = {"Content-Type": kind, "Accept": kind}
    request = urllib.request.Request(url, body, headers, method=method)
    with urllib.request.urlopen(request, timeout=60) as answer:
        return answer.headers, answer.read()


def digest_of(body: bytes) -> str:
    return f"sha256:{hashlib.sha256(body).hexdigest()}"


def push(registry: str, body: bytes) -> str:
    """Upload a layer in several requests, as docker does, and return its digest."""
    place = ask("POST", f"{registry}a/image/blobs/uploads/", b"")[0]["Location"]
    place = ask("PATCH", place, body, "application/octet-stream")[0]["Location"]
    ask("PUT", f"{place}&digest={digest_of(body)}", b"")
    return digest_of(body)


def test_docker_registry(registry: str, site: Site, run: Run, tmp_path: Path) -> None:
    layers = [content(size, size) for size in (1000, 40 * MIB)]
    kind = "application/vnd.docker.distribution.manifest.v2+json"
    described = [
        {
            "mediaType": "application/vnd.docker.image.rootfs.diff.tar.gzip",
            "size": len(layer),
            "digest": push(registry, layer),
        }
        for layer in layers
    ]
    config = b"{}"
    about = {"mediaType": "application/vnd.docker.container.image.v1+json", "size": len(config)}
    manifest = json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": kind,
            "config": {**about, "digest": push(registry, config)},
            "layers": described,
        }
    ).encode()
    ask("PUT", f"{registry}a/image/manifests/latest", manifest, kind)
    assert json.loads(ask("GET", f"{registry}a/image/tags/list")[1])["tags"] == ["latest"]
    assert json.loads(ask("GET", f"{registry}_catalog")[1])["repositories"] == ["a/image"]
    assert ask("GET", f"{registry}a/image/manifests/latest", kind=kind)[1] == manifest
    for layer in layers:
        assert ask("GET", f"{registry}a/image/blobs/{digest_of(layer)}")[1] == layer
    ask("DELETE", f"{registry}a/image/manifests/{digest_of(manifest)}")
    blobs = {"Bucket": "images", "Prefix": "registry/docker/registry/v2/blobs/"}
    with contextlib.closing(boto_client(site)) as s3:
        assert s3.list_objects_v2(**blobs)["KeyCount"] == 4
        run("docker-registry", "garbage-collect", tmp_path / "registry.yml")
        assert s3.list_objects_v2(**blobs)["KeyCount"] == 0


def test_version_3_uses_path_style() -> None:
    # registry/storage/driver/s3-aws/s3.go: `regionendpoint` implies path style in Debian's 2.8.2,
    # but in 3.1.1 only `forcepathstyle` does.
    settings = yaml.safe_load(shown("docker-registry", "yaml"))["storage"]["s3"]
    assert settings.get("forcepathstyle") is True
