"""A real node process to export from."""

import subprocess

import boto3
import pytest
from botocore.config import Config

from tests.support.process import PROGRAM, REGION, NodeProcess


@pytest.fixture
def running(tmp_path):
    """A node with the bucket `photos`, and an S3 client for it."""
    with NodeProcess(tmp_path).running(stop=False) as node:
        key = node.create_key("owner")
        s3 = boto3.client(
            "s3",
            endpoint_url=node.endpoint,
            region_name=REGION,
            aws_access_key_id=key.access_key,
            aws_secret_access_key=key.secret_key,
            config=Config(s3={"addressing_style": "path"}),
        )
        s3.create_bucket(Bucket="photos")
        yield node, s3
        s3.close()


def export(node, *words):
    command = [*PROGRAM, "-c", str(node.config), "export", *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stdout + done.stderr
