"""Tests fetching an update from a folder, or from a URL whose certificate must be valid."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from garage_lite.core.errors import UpdateRefused
from garage_lite.updates.install import Installation
from garage_lite.updates.manifest import MANIFEST_NAME, ReleaseManifest, read_header, signed_header
from garage_lite.updates.sources import UpdateSource
from tests.updates.installation import NEW, PATH, PRODUCT, box, content
from tests.updates.programs import KEY
from tests.web.certificates import make_certificate


@pytest.fixture
def release(tmp_path: Path) -> Path:
    """Provide a folder with the signed header of an update and the program next to it."""
    folder = tmp_path / "release"
    folder.mkdir()
    manifest = ReleaseManifest("0.2.0", "2026-12-31", 1, 1, "0.1.0", (PRODUCT,))
    (folder / MANIFEST_NAME).write_bytes(signed_header(manifest, KEY))
    (folder / PRODUCT.name).write_bytes(NEW)
    return folder


class Quiet(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *arguments: object) -> None: ...


@pytest.fixture
def address(release: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Serve the release folder over HTTPS with a trusted certificate, and provide its URL."""
    certificate, key = make_certificate(tmp_path, "web")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Quiet, directory=str(release))) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"https://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()
            thread.join()


def taken(name: str) -> bytes:
    """Download the program from the source `name` and return its content."""
    files, source = box(), UpdateSource(name)
    place = Installation(files, PATH)
    taking = place.start_download(PRODUCT, "0.2.0")
    try:
        with source.opened() as (beginning, rest):
            head = read_header(beginning, bytes(KEY.verify_key).hex())
            source.copy(head, head.manifest.products[0], beginning, rest, taking)
        taking.finish()
    finally:
        taking.close()
    return content(files, place.path("0.2.0"))


def test_a_folder_and_an_address_give_the_program(release: Path, address: str) -> None:
    assert taken(str(release)) == taken(address) == taken(f"{address}{MANIFEST_NAME}") == NEW


def test_what_is_not_there_is_named(release: Path, address: str) -> None:
    (release / PRODUCT.name).unlink()
    with pytest.raises(UpdateRefused, match=f"{PRODUCT.name} with 404"):
        taken(address)
    with pytest.raises(UpdateRefused, match=f"{PRODUCT.name} can't be read: No such file"):
        taken(str(release))


def test_a_stranger_s_address_is_not_listened_to(
    address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(UpdateRefused, match="certificate is not trusted"):
        taken(address)
