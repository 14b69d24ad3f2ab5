"""Tests the access control commands against a real node, with requests from a visitor."""

from __future__ import annotations

import json
from http.client import HTTPConnection

from garage_lite.cli import main
from tests.support.process import NodeProcess


def test_policy_block_and_acls(tmp_path, capsys):
    node, file = NodeProcess(tmp_path), tmp_path / "policy.json"

    def bucket(*words, code=0):
        assert main(["-c", str(node.config), "bucket", *map(str, words)]) == code
        return "".join(capsys.readouterr())

    def upload():
        connection = HTTPConnection(node.endpoint.removeprefix("http://"))
        connection.request("PUT", "/inbox/in/a", b"x")
        status = connection.getresponse().status
        connection.close()
        return status

    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject"}
    policy = {"Id": "\x9b", "Statement": statement | {"Resource": "arn:aws:s3:::inbox/in/*"}}
    with node.running(lay_out=False):
        command = ["-c", str(node.config)]
        assert main([*command, "node", "id", "-q"]) == 0
        node_id = capsys.readouterr().out[:16]
        assert main([*command, "layout", "assign", "-z", "home", "-c", "1G", node_id]) == 0
        assert main([*command, "layout", "apply", "--version", "1"]) == 0
        bucket("create", "inbox")
        assert "has no policy" in bucket("policy", "inbox", code=1)
        assert bucket("policy", "inbox", "--json", code=1).startswith('{\n  "policy": null\n}')
        assert "Can't read" in bucket("policy", "inbox", "--set", file, code=1)
        file.write_text('{\n"Statement" []}')
        assert "line 2, column 13" in bucket("policy", "inbox", "--set", file, code=1)
        assert upload() == 403

        file.write_text(json.dumps(policy, ensure_ascii=False), encoding="utf-8-sig")
        assert "without an access key" in bucket("policy", "inbox", "--set", file)
        assert "without an access key" in bucket("info", "inbox")
        assert main([*command, "bucket", "info", "inbox", "--json"]) == 0
        shown, warning = capsys.readouterr()
        assert json.loads(shown)["publicAccess"]["write"] == ["in/*"]
        assert "without an access key" in warning
        assert bucket("policy", "inbox") == json.dumps(policy) + "\n"
        assert upload() == 200

        assert "RestrictPublicBuckets" in bucket("block-public-access", "inbox", "--enable")
        assert "without an access key" not in bucket("info", "inbox")
        assert "BlockPublicPolicy" in bucket("policy", "inbox", "--set", file, code=1)
        assert upload() == 403
        assert "without an access key" in bucket("block-public-access", "inbox", "--disable")
        bucket("policy", "inbox", "--delete")
        assert upload() == 403

        assert bucket("object-acls", "inbox") == "ACLs on objects: disabled\n"
        assert bucket("object-acls", "inbox", "--enable") == "ACLs on objects: enabled\n"
        assert "ObjectWriter" in bucket("info", "inbox")
