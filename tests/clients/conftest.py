"""Fixtures for client tests: one node per test process, and a fresh bucket per test."""

from __future__ import annotations

import itertools
import os
import random
import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
import botocore.session
import pytest
from botocore.config import Config
from botocore.loaders import Loader

from tests.support.process import REGION, Key, NodeProcess, client_environment

_MODELS = Loader()
"""Sessions share it, so that the description of S3 is parsed only once."""


@dataclass(frozen=True)
class Site:
    """The endpoint and credentials that a client needs to use the node."""

    endpoint: str
    key: Key
    region: str = REGION

    @property
    def host(self) -> str:
        return self.endpoint.removeprefix("http://")


@pytest.fixture(scope="session")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with NodeProcess(tmp_path_factory.mktemp("node")).running() as node:
        yield Site(node.endpoint, node.create_key("clients"))


def boto_client(site: Site, **options: Any) -> Any:
    settings: dict[str, Any] = {
        "s3": {"addressing_style": "path"},
        "retries": {"total_max_attempts": 1},
        "signature_version": "s3v4",  # presigned URLs may otherwise use SigV2
        **options,
    }
    session = botocore.session.Session()
    session.register_component("data_loader", _MODELS)
    return boto3.session.Session(botocore_session=session).client(
        "s3",
        endpoint_url=site.endpoint,
        region_name=site.region,
        aws_access_key_id=site.key.access_key,
        aws_secret_access_key=site.key.secret_key,
        config=Config(**settings),
    )


@pytest.fixture(scope="session")
def s3(site: Site) -> Iterator[Any]:
    """Provide a boto3 client with its default of using checksums wherever it can."""
    client = boto_client(site)
    yield client
    client.close()


_numbers = itertools.count(1)


@pytest.fixture
def bucket(s3: Any) -> str:
    name = f"bucket-{os.getpid()}-{next(_numbers)}"
    s3.create_bucket(Bucket=name)
    return name


Run = Callable[..., str]


@pytest.fixture
def run(site: Site, tmp_path: Path) -> Run:
    """Provide a function that runs a client program, asserts success and returns its output."""
    home = tmp_path / "home"
    home.mkdir()
    environment = client_environment(home, site.endpoint, site.key)

    def call(*words: str | Path, timeout: int = 280, **extra: str) -> str:
        done = subprocess.run(
            [str(word) for word in words],
            env=environment | extra,
            cwd=tmp_path,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout,
        )
        assert done.returncode == 0, f"{words}: status {done.returncode}\n{done.stdout}"
        return done.stdout

    return call


def content(size: int, seed: int = 0) -> bytes:
    """Return incompressible bytes that depend on `seed`."""
    return random.Random(seed).randbytes(size)


NAMES: Sequence[tuple[str, int]] = (
    ("empty", 0),
    ("small.txt", 11),
    ("with space & ünïcode+plus.bin", 3000),
    ("deep/er/and/deeper/file", 70_000),
    ("deep/big.bin", 5 * 2**20 + 17),
)
"""(name, size) of the files of a small tree that covers edge cases for clients and servers."""


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    root = tmp_path / "tree"
    for seed, (name, size) in enumerate(NAMES):
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content(size, seed))
    return root


def files_of(root: Path) -> dict[str, bytes]:
    """Return the content of every file under `root`, keyed by its relative path."""
    return {
        str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()
    }
