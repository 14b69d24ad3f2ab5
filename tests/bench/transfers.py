"""Measures the event loop's work for large transfers, on a node that runs from source.

    python -m tests.bench.transfers ciphers
    python -m tests.bench.transfers receives

`ciphers` hides the processor's AES instructions from the node's OpenSSL. A node with its own choice
then takes turns with one that is configured for AES. `receives` counts the receives from sockets
while a hundred clients upload at once.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import http.client
import os
import ssl
import sys
import tempfile
import threading
import zlib
from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

from tests.bench import memory
from tests.bench.compare import Results, table, turns
from tests.bench.household import ACCOUNT, BUCKET, PASSWORD, Household, generate, stopped_copy
from tests.bench.loads import MIB
from tests.bench.usage import Processes, main_thread_seconds
from tests.web.http.tls_client import WITHOUT_AES, openssl_config

S3_KINDS = ("S3", "S3, aws-chunked", "S3, aws-chunked in HTTP chunks")
KINDS = (*S3_KINDS, "drive", "drive, HTTP chunks", "console")
CHUNK_BYTES = 32 * 1024
_COUNTER = """
import mmap, os, socket
count = memoryview(mmap.mmap(os.open({path!r}, os.O_RDWR), 8)).cast("Q")
def counted(plain):
    def receive(self, *arguments):
        count[0] += super(socket.socket, self).family == socket.AF_INET
        return plain(self, *arguments)
    return receive
socket.socket.recv = counted(socket.socket.recv)
socket.socket.recv_into = counted(socket.socket.recv_into)
"""


def cipher_times(source: Path, rounds: int, mebibytes: int) -> Results:
    results: Results = defaultdict(list)
    for _, settings in turns(["Ciphersuites = TLS_AES_256_GCM_SHA384", ""], rounds):
        with stopped_copy(source) as node:
            node.environment |= WITHOUT_AES | openssl_config(node.directory, settings)
            connect, figures = memory.start(node, with_tls=True), {}
            for name, transfer in (("upload", memory.put_large), ("download", memory.get_large)):
                before = main_thread_seconds(node.process.pid)
                transfer(connect, "large", mebibytes)
                seconds = main_thread_seconds(node.process.pid) - before
                figures[f"{name}, s/GB"] = seconds / (mebibytes * MIB / 1e9)
            with connect() as client:
                client.connection.connect()
                results[client.connection.sock.cipher()[0]].append(figures)
    return results


def _in_chunks(content: bytes, trailer: bytes = b"") -> bytes:
    pieces = (content[at : at + CHUNK_BYTES] for at in range(0, len(content), CHUNK_BYTES))
    return b"".join(b"%x\r\n%s\r\n" % (len(one), one) for one in pieces) + b"0\r\n%s\r\n" % trailer


def _upload(node: Household, kind: str, body: bytes) -> tuple[str, bytes, dict[str, str]]:
    """Return the target, the body and the headers of an upload under a new key."""
    key = os.urandom(8).hex()
    target, signer = f"/{BUCKET}/{key}", node.signer(node.key)
    if "aws-chunked" in kind:
        extra = {
            "content-encoding": "aws-chunked",
            "x-amz-decoded-content-length": str(len(body)),
            "x-amz-trailer": "x-amz-checksum-crc32",
        }
        headers = signer.sign("PUT", target, "", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", extra)
        checksum = base64.b64encode(zlib.crc32(body).to_bytes(4))
        body = _in_chunks(body, b"x-amz-checksum-crc32:%s\r\n" % checksum)
    elif kind == "S3":
        headers = signer.sign("PUT", target)
    elif kind == "console":
        target, headers = f"/api/objects/{node.bucket_id}/content?key={key}", {}
    else:
        login = base64.b64encode(f"{node.key.access_key}:{node.key.secret_key}".encode()).decode()
        target, headers = f"/dav{target}", {"authorization": f"Basic {login}"}
    if "HTTP chunks" in kind:
        body, headers["transfer-encoding"] = _in_chunks(body), "chunked"
    return target, body, headers


def receives(
    source: Path, mebibytes: int, *, with_tls: bool
) -> Iterator[tuple[str, float, float, float]]:
    """Yield each kind of upload with its receives for a MiB, the loop's s/GB and the peak MiB."""
    with stopped_copy(source) as node:
        counter = node.directory / "receives"
        counter.write_bytes(bytes(8))
        (node.directory / "sitecustomize.py").write_text(_COUNTER.format(path=str(counter)))
        node.environment["PYTHONPATH"] = str(node.directory)
        memory.start(node, with_tls=with_tls, sections=("s3_api", "admin"))
        connect, origin = http.client.HTTPConnection, f"http://127.0.0.1:{node.admin_port}"
        if with_tls:
            trust = ssl.create_default_context(cafile=node.directory / "node.crt")
            connect = partial(http.client.HTTPSConnection, context=trust)
            origin = origin.replace("http", "https")
        with contextlib.closing(connect("127.0.0.1", node.admin_port)) as connection:
            session = _log_in(connection, origin)
        ready, total = threading.Barrier(memory.TRANSFERS), memory.TRANSFERS * mebibytes

        def send(kind: str) -> None:
            target, body, headers = _upload(node, kind, os.urandom(mebibytes * MIB))
            port = node.s3_port if kind in S3_KINDS else node.admin_port
            ready.wait(memory.WAIT_SECONDS)
            with contextlib.closing(connect("127.0.0.1", port)) as connection:
                connection.request("PUT", target, body, headers or session)
                reply = connection.getresponse()
                assert reply.status in (200, 201), (kind, reply.status, reply.read())

        processes, counted = Processes([node.process.pid]), 0
        for kind in KINDS:
            processes.forget_peak()
            before = main_thread_seconds(node.process.pid)
            memory.together([partial(send, kind)] * memory.TRANSFERS)
            cost = (main_thread_seconds(node.process.pid) - before) / (total * MIB / 1e9)
            earlier, counted = counted, int.from_bytes(counter.read_bytes(), sys.byteorder)
            yield kind, (counted - earlier) / total, cost, processes.memory_mib("VmHWM")


def _log_in(connection: http.client.HTTPConnection, origin: str) -> dict[str, str]:
    """Return the headers of a session in the console."""
    headers = {"origin": origin, "x-garage-lite": "1"}
    form = headers | {"content-type": "application/x-www-form-urlencoded"}
    connection.request("POST", "/login", urlencode({"name": ACCOUNT, "password": PASSWORD}), form)
    return headers | {"cookie": connection.getresponse().headers["set-cookie"].split(";")[0]}


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("what", choices=("ciphers", "receives"))
    parser.add_argument("--mebibytes", type=int, help="of each file [128 or 4]")
    asked = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="transfers-") as directory:
        generate(source := Path(directory, "node"), 100)
        if asked.what == "ciphers":
            print(table("The event loop", cipher_times(source, 3, asked.mebibytes or 128)))
            return
        for scheme in ("HTTP", "HTTPS"):
            for kind, *figures in receives(source, asked.mebibytes or 4, with_tls=scheme != "HTTP"):
                line = "{:5.1f} receives a MiB {:5.1f} s/GB on the loop {:4.0f} MiB"
                print(f"{line.format(*figures)}  {scheme}: {kind}", flush=True)


if __name__ == "__main__":
    main()
