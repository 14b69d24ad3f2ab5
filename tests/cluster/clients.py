"""Real clients that put load on a cluster: boto3 for single objects, and rclone for whole trees.

Each client records which of its writes were acknowledged, so that they can be verified afterwards.
"""

from __future__ import annotations

import functools
import hashlib
import io
import os
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import boto3
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, HTTPClientError

from tests.cluster.processes import ClusterNode
from tests.support.process import CLIENT_PATH, REGION, Key, client_environment

MIB: Final = 1 << 20
SIZES: Final = (0, 700, 3073, 200_000, 1_200_000)
BIG_BYTES: Final = 6 * MIB
PARTS: Final = TransferConfig(multipart_threshold=5 * MIB, multipart_chunksize=5 * MIB)
FILES: Final = 16
RCLONE_SECONDS: Final = 120


@functools.cache
def _session() -> boto3.session.Session:
    """One session serves all clients, because each session parses the S3 service model anew."""
    return boto3.session.Session()


def boto_client(node: ClusterNode, key: Key) -> Any:
    """Return a boto3 client that does not retry."""
    return _session().client(
        "s3",
        endpoint_url=node.endpoint,
        region_name=REGION,
        aws_access_key_id=key.access_key,
        aws_secret_access_key=key.secret_key,
        config=Config(
            s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, read_timeout=30
        ),
    )


class Client(threading.Thread):
    """A thread that repeats `step` until `end` is called. `end` re-raises any error."""

    pause_seconds = 0.0
    """The time between steps."""

    def __init__(self, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self._ending = threading.Event()
        self._broken: BaseException | None = None

    def run(self) -> None:
        try:
            while not self._ending.wait(self.pause_seconds):
                self.step()
        except BaseException as error:  # re-raised in the test's thread
            self._broken = error

    def step(self) -> None:
        raise NotImplementedError

    def end(self) -> None:
        self._ending.set()
        self.join()
        if self._broken is not None:
            raise self._broken


class BotoClient(Client):
    """A client that puts objects (large ones in parts), reads them back and deletes some.

    Each key is written only once, so it either has that content or does not exist.
    """

    pause_seconds = 0.3

    def __init__(self, name: str, nodes: Sequence[ClusterNode], key: Key, bucket: str) -> None:
        super().__init__(name)
        self._clients = [boto_client(node, key) for node in nodes]
        self._bucket = bucket
        self._random = random.Random(name)
        self._number = 0
        self.there: dict[str, str] = {}
        """SHA-256 of each acknowledged object, by key."""
        self.gone: set[str] = set()
        self.open: dict[str, str] = {}
        """SHA-256 by key for failed requests. The object may have this content or may not exist."""
        self.failures: list[str] = []

    def step(self) -> None:
        client = self._random.choice(self._clients)
        try:
            match self._random.randrange(4):
                case 0 if self.there:
                    self._read(client, self._random.choice(list(self.there)))
                case 1 if len(self.there) > 5:
                    self._remove(client, self._random.choice(list(self.there)))
                case _:
                    self._write(client)
        except (BotoCoreError, HTTPClientError, ClientError) as error:
            self.failures.append(repr(error))
            time.sleep(0.05)

    def _write(self, client: Any) -> None:
        self._number += 1
        name = f"{self.name}/{self._number}"
        is_big = self._number % 12 == 3
        content = self._random.randbytes(BIG_BYTES if is_big else self._random.choice(SIZES))
        digest = hashlib.sha256(content).hexdigest()
        self.open[name] = digest
        if is_big:
            client.upload_fileobj(io.BytesIO(content), self._bucket, name, Config=PARTS)
        else:
            client.put_object(Bucket=self._bucket, Key=name, Body=content)
        self.there[name] = self.open.pop(name)

    def _remove(self, client: Any, name: str) -> None:
        self.open[name] = self.there.pop(name)
        client.delete_object(Bucket=self._bucket, Key=name)
        del self.open[name]
        self.gone.add(name)

    def _read(self, client: Any, name: str) -> None:
        assert read(client, self._bucket, name) == self.there[name], name

    def check(self, node: ClusterNode, key: Key) -> None:
        """Verify all acknowledged writes through `node`, by listing and reading every object."""
        client = boto_client(node, key)
        pages = client.get_paginator("list_objects_v2").paginate(
            Bucket=self._bucket, Prefix=f"{self.name}/"
        )
        listed = {each["Key"] for page in pages for each in page.get("Contents", [])}
        assert self.there.keys() <= listed <= self.there.keys() | self.open.keys()
        for name in listed:
            wanted = self.there.get(name) or self.open[name]
            assert read(client, self._bucket, name) == wanted, (name, node.host)
        client.close()


def read(client: Any, bucket: str, name: str) -> str:
    """Read an object and return its SHA-256."""
    return hashlib.sha256(client.get_object(Bucket=bucket, Key=name)["Body"].read()).hexdigest()


class RcloneClient(Client):
    """A client that repeatedly changes a tree of files and syncs it."""

    pause_seconds = 2.0

    def __init__(self, name: str, node: ClusterNode, key: Key, bucket: str, tree: Path) -> None:
        super().__init__(name)
        self._node, self._key, self._bucket, self._tree = node, key, bucket, tree
        self._random = random.Random(name)
        self.rounds = 0
        for number in range(FILES):
            self._change(number)

    def step(self) -> None:
        for number in self._random.sample(range(FILES), 4):
            self._change(number)
        self._rclone(self._node, "sync", self._tree)
        self.rounds += 1

    def check(self, node: ClusterNode) -> None:
        """Verify that `node` serves the tree byte for byte."""
        self._rclone(node, "check", "--download", self._tree)

    def _change(self, number: int) -> None:
        path = self._tree / f"folder {number % 3}" / f"file {number}"
        if path.exists() and self._random.random() < 0.3:
            path.unlink()
            return
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(self._random.randbytes(self._random.choice(SIZES)))

    def _rclone(self, node: ClusterNode, *words: object) -> None:
        program = shutil.which("rclone", path=CLIENT_PATH)
        assert program is not None, "rclone is not installed"
        settings = {
            "RCLONE_CONFIG": os.devnull,
            "RCLONE_CONFIG_GL_TYPE": "s3",
            "RCLONE_CONFIG_GL_PROVIDER": "Other",
            "RCLONE_CONFIG_GL_ENDPOINT": node.endpoint,
            "RCLONE_CONFIG_GL_REGION": REGION,
            "RCLONE_CONFIG_GL_ENV_AUTH": "true",
        }
        once = ("--retries", "1", "--low-level-retries", "1", "-q")
        command = [program, *once, *map(str, words), f"GL:{self._bucket}/{self.name}"]
        done = subprocess.run(
            command,
            env=client_environment(self._tree.parent, node.endpoint, self._key) | settings,
            capture_output=True,
            text=True,
            timeout=RCLONE_SECONDS,
        )
        assert done.returncode == 0, f"{words}: {done.stderr}"
