"""A real node's command line and S3 clients, for the tests of bucket protection."""

from __future__ import annotations

import re
import shlex
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from garage_lite.cli import main
from tests.clients.conftest import Site, boto_client
from tests.support.process import Key


@pytest.fixture
def cli(node, capsys):
    def run(line, code=0):
        result = main(["-c", str(node.config), *shlex.split(line)])
        output = "".join(capsys.readouterr())
        assert result == code, output
        return re.sub(r"  +", " ", output)

    return run


def client(node, output):
    key = Key(*re.findall(r"^(?:Key ID|Secret key): (\S+)$", output, re.M))
    return closing(boto_client(Site(node.endpoint, key)))


def denied(call, **parameters):
    with pytest.raises(ClientError) as caught:
        call(**parameters)
    assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] == 403
