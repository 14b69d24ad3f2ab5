"""Tests that "Make private" holds on every node of a real cluster, also one that was down."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection

from tests.cluster.processes import process_cluster


def test_public_acls_end_on_every_node(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        key, (first, second, third) = cluster.key, cluster.nodes

        def put(node, *path, **options):
            with node.s3_client(key) as client:
                assert client.call("PUT", *path, **options).status == 200

        def visits(name):
            found = set()
            for node in cluster.nodes:
                with closing(HTTPConnection(node.host, timeout=60)) as connection:
                    connection.request("GET", f"/photos/{name}")
                    found.add(connection.getresponse().status)
            return found

        public = {"body": b"x", "extra": {"x-amz-acl": "public-read"}}
        put(first, "photos")
        second.cli("bucket", "object-acls", "photos", "--enable")
        put(third, "photos", "old", **public)
        assert visits("old") == {200}
        third.kill()
        assert "Public access: none" in first.cli("bucket", "public", "photos", "--disable")
        second.cli("bucket", "object-acls", "photos", "--enable")
        third.start()
        cluster.until(lambda: third.connections() == 2)
        put(third, "photos", "new", **public)
        assert (visits("old"), visits("new")) == ({403}, {200})
