"""Measure what a bucket policy or an identity policy adds to a small GET.

    python -m tests.bench.policy

Starts a node and reads a 1 KiB object over one connection, from buckets with different policies in
turn. Reports the median of the node's CPU time per request, and the median ratio to the bucket
without a policy in the same round. `control` has no policy either, and shows the noise. Linux only.
"""

from __future__ import annotations

import json
import tempfile
from contextlib import redirect_stdout
from http.client import HTTPConnection
from io import StringIO
from pathlib import Path
from random import Random
from statistics import median

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from garage_lite.cli import main as cli
from tests.process import REGION, NodeProcess

KEY = Credentials("GK" + "1" * 24, "2" * 64)
MEMBER = Credentials("GK" + "3" * 24, "4" * 64)
ROUNDS, REQUESTS = 200, 30


def policies():
    """Return each bucket's statements, without their resource, and whether the key may read."""
    allow = {"Effect": "Allow", "Principal": KEY.access_key, "Action": "s3:*Object"}
    outside = {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Condition": outside}
    return {
        "none": ([], True),
        "control": ([], True),
        "prefix": ([allow], False),
        "identity": ([], False),
        "with-deny": ([], False),
        "address": ([deny], True),
    }


def prepare(node):
    def run(*words):
        assert cli(["-c", str(node.config), *words]) == 0

    with redirect_stdout(StringIO()) as printed:
        run("node", "id", "-q")
    run("layout", "assign", "-z", "home", "-c", "1G", printed.getvalue()[:16])
    run("layout", "apply", "--version", "1")
    run("key", "import", "--yes", KEY.access_key, KEY.secret_key)
    connection = HTTPConnection(node.endpoint.removeprefix("http://"))
    for name, (statements, reads) in policies().items():
        run("bucket", "create", name)
        run("bucket", "allow", name, "--key", KEY.access_key, "--write", *["--read"] * reads)
        send(connection, signed(node, "PUT", name, bytes(1024)))
        if statements:
            resource = {"Resource": f"arn:aws:s3:::{name}/a/*"}
            file = node.config.with_name("policy.json")
            file.write_text(json.dumps({"Statement": [each | resource for each in statements]}))
            run("bucket", "policy", name, "--set", str(file))
    own = [f"arn:aws:s3:::{name}/${{aws:username}}/*" for name in ("identity", "with-deny")]
    statements = [
        {"Effect": "Allow", "Action": "s3:*", "Resource": own},
        {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::with-deny/a/private/*"},
    ]
    node.asked("CreateAccount", {"name": "a", "policy": json.dumps({"Statement": statements})})
    run("key", "import", "--yes", MEMBER.access_key, MEMBER.secret_key, "--account", "a")
    return connection


def signed(node, method, bucket, body=None):
    request = AWSRequest(method, f"{node.endpoint}/{bucket}/a/object", data=body)
    is_member = method == "GET" and bucket in ("identity", "with-deny")
    S3SigV4Auth(MEMBER if is_member else KEY, "s3", REGION).add_auth(request)
    return method, f"/{bucket}/a/object", body, dict(request.headers)


def send(connection, request):
    connection.request(*request)
    response = connection.getresponse()
    response.read()
    assert response.status == 200


def cpu_ns(node):
    tasks = Path(f"/proc/{node.process.pid}/task").iterdir()
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks)


def measure(node):
    with redirect_stdout(StringIO()):
        connection = prepare(node)
    costs = {name: [] for name in policies()}
    order = Random(0)
    for _ in range(ROUNDS):
        for name, found in order.sample(list(costs.items()), len(costs)):
            request, before = signed(node, "GET", name), cpu_ns(node)
            for _ in range(REQUESTS):
                send(connection, request)
            found.append((cpu_ns(node) - before) / REQUESTS / 1000)
    for name, found in costs.items():
        ratio = median(cost / plain for cost, plain in zip(found, costs["none"], strict=True))
        print(f"policy {name:9} {median(found):6.1f} us a GET, {ratio - 1:+.1%}")


def main():
    with (
        tempfile.TemporaryDirectory() as directory,
        NodeProcess(Path(directory)).running(lay_out=False, stop=False) as node,
    ):
        measure(node)


if __name__ == "__main__":
    main()
