"""Tests on a running node that members and commands can't take a host name that is not free."""

import http.client
import socket
from contextlib import closing

import pytest

from tests.support.process import NodeProcess, free_ports
from tests.web.console.visitor import new_member, publish

pytestmark = pytest.mark.tier("slow")


def test_every_way_is_refused_and_a_new_root_domain_shows_its_conflicts(tmp_path, monkeypatch):
    node, (port,) = NodeProcess(tmp_path), free_ports(1)
    config = node.config.read_text() + f'\n[s3_web]\nbind_addr = "127.0.0.1:{port}"\n'
    node.config.write_text(config)
    with node.running(stop=False):
        owner = new_member(node, "owner", administrator=True)
        ann = new_member(node, "ann", createBucket=True, quota=10**6)
        publish(owner, "shop.web.localhost")
        publish(owner, "blog")
        own = publish(ann, "blog.s3.example.org")
        node.stop()
        provision = tmp_path / "provision.toml"
        provision.write_text('[buckets."blog.web.localhost"]\n')
        monkeypatch.setenv("GARAGE_LITE_PROVISION_FILE", str(provision))
        config = config.replace(".s3.localhost", ".s3.example.org")
        node.config.write_text(config + 'root_domain = ".WEB.localhost."\n')
        node.start()
        node.asked("SetPublicEndpoint", {"url": "https://Files.Example.org.:8443"})

        for name, code in {
            "blog.web.localhost": "host.taken",
            "shop": "host.taken",
            "garage.local": "host.reserved",
            "files.example.org": "host.reserved",
            "new.s3.example.org": "host.reserved",
            f"{socket.gethostname().lower().partition('.')[0]}.lan": "host.reserved",
        }.items():
            for operation, more in (("CreateBucket", {}), ("AddBucketAlias", {"bucketId": own})):
                answer = ann.call("POST", f"/v2/{operation}", {"globalAlias": name, **more})
                assert (answer.status, answer.json["messageCode"]) == (400, code), name
        taken = {"globalAlias": "blog.web.localhost"}
        assert owner.call("POST", "/v1/bucket", taken).json["messageCode"] == "host.taken_by"
        for command in ("create", "vault", "alias shop.web.localhost"):
            with pytest.raises(AssertionError, match="belongs to the bucket blog"):
                node.cli("bucket", *command.split(), "blog.web.localhost")
        assert "belongs to the bucket blog" in node.log.read_text()

        node.stop()
        node.config.write_text(config)
        node.start()
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            connection.request("GET", "/", headers={"Host": "blog.s3.example.org"})
            assert connection.getresponse().status == 404
        conflict = {"host": "blog.s3.example.org", "alias": "blog.s3.example.org"}
        for user, holder in ((owner, "blog"), (ann, None)):
            shown = user.ask("GET", "/v2/GetBucketInfo", id=own)["websiteConflicts"]
            assert shown == [conflict | {"heldBy": holder}]
        assert "belongs to the bucket blog" in node.cli("bucket", "info", conflict["alias"])
        assert "is not served at blog.s3.example.org" in node.log.read_text()
        node.cli("bucket", "alias", conflict["alias"], "recipes")
        node.cli("bucket", "unalias", conflict["alias"])
        assert "websiteConflicts" not in ann.ask("GET", "/v2/GetBucketInfo", id=own)
