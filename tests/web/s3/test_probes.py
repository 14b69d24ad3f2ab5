"""Tests MinIO's health checks on the S3 port, beside a bucket named `minio`."""

from __future__ import annotations

import contextlib
import http.client
import json

from tests.support.process import NodeProcess

LIVE, READY, CLUSTER = (f"/minio/health/{name}" for name in ("live", "ready", "cluster"))
PUBLIC = {
    "Effect": "Allow",
    "Principal": "*",
    "Action": "s3:GetObject",
    "Resource": "arn:aws:s3:::minio/*",
}


def unsigned(node, path, method="GET", **headers):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.s3_port)) as connection:
        connection.request(method, path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read()


def test_health_checks_are_truthful_and_leave_the_bucket_usable(tmp_path):
    node = NodeProcess(tmp_path)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.start()
        for method in ("GET", "HEAD"):
            found = [unsigned(node, path, method)[0] for path in (LIVE, READY, CLUSTER)]
            assert found == [200, 503, 503], "the node has no layout"
        node.lay_out()
        for method in ("GET", "HEAD"):
            assert {unsigned(node, path, method) for path in (LIVE, READY, CLUSTER)} == {(200, b"")}
        assert unsigned(node, f"{CLUSTER}/read") == (200, b"")
        status, body = unsigned(node, "/minio/v2/metrics/cluster", Authorization="Bearer token")
        assert status == 403 and b"/metrics on the admin port" in body
        assert unsigned(node, LIVE, "DELETE")[0] == 404
        assert unsigned(node, LIVE, Host="other.s3.localhost")[0] == 404

        key = node.create_key("owner")
        call = cleanup.enter_context(node.s3_client(key)).call
        assert call("PUT", "minio").status == 200
        assert call("GET", "minio", "health/live").status == 404
        assert call("PUT", "minio", "health/live", body=b"stored").status == 200
        assert call("GET", "minio", "health/live").body == b"stored"
        assert unsigned(node, LIVE) == (200, b""), "the object is private"

        policy = json.dumps({"Version": "2012-10-17", "Statement": [PUBLIC]}).encode()
        assert call("PUT", "minio", query="policy=", body=policy).status in (200, 204)
        assert unsigned(node, LIVE) == (200, b"stored")
        assert unsigned(node, READY) == (200, b"")
