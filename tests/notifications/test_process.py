"""Follows the manual with a real node, which is killed while its events are queued."""

from __future__ import annotations

import contextlib
import json

import boto3
import pytest
import urllib3
from botocore.config import Config

from garage_lite.cli import main
from tests.notifications.receiver import receiver
from tests.support.process import REGION, NodeProcess
from tests.support.waiting import until


@pytest.mark.timeout(300)
def test_acknowledged_events_survive_a_kill(tmp_path, capsys):
    node = NodeProcess(tmp_path)

    def run(line, code=0):
        assert main(["-c", str(node.config), *line.split()]) == code, capsys.readouterr()
        return "".join(capsys.readouterr())

    with receiver() as hook, contextlib.ExitStack() as stop:
        stop.callback(node.kill)
        node.start()
        node.lay_out()
        key = node.create_key("app")
        client = boto3.client(
            "s3",
            endpoint_url=node.endpoint,
            region_name=REGION,
            aws_access_key_id=key.access_key,
            aws_secret_access_key=key.secret_key,
            config=Config(s3={"addressing_style": "path"}, signature_version="s3v4"),
        )
        stop.callback(client.close)
        client.create_bucket(Bucket="photos")
        token = tmp_path / "token.txt"
        assert "Can't read" in run(f"notification set-target t {hook.url} --token-file {token}", 1)
        token.write_text("t0ken\n")
        run(f"notification set-target thumbs {hook.url} --token-file {token}")
        run("notification test-target thumbs")
        assert "no target named" in run("notification add-rule photos other", 1)
        run("notification add-rule photos thumbs --event created --prefix raw/ --id new")
        assert "s3:ObjectCreated:*" in run("notification rules photos")
        assert "photos" in run("notification targets")
        assert json.loads(run("notification rules photos --json"))[0]["prefix"] == "raw/"
        assert json.loads(run("notification targets --json"))[0]["buckets"] == ["photos"]
        hook.status = 503
        assert "503" in run("notification test-target thumbs", 1)
        client.put_object(Bucket="photos", Key="raw/a.jpg", Body=b"a")
        form = client.generate_presigned_post("photos", "raw/b.jpg")
        with urllib3.PoolManager() as pool:
            fields = {**form["fields"], "file": ("b.jpg", b"b")}
            assert pool.request("POST", form["url"], fields=fields).status == 204
        assert "thumbs" in run("notification status")
        node.kill()
        run("doctor")

        hook.status = 200
        node.start()
        until(lambda: "No events are waiting" in run("notification status"))
        assert hook.events == [
            ("ObjectCreated:Put", "raw/a.jpg"),
            ("ObjectCreated:Post", "raw/b.jpg"),
        ]
        assert {request[1] for request in hook.requests} == {"Bearer t0ken"}
        run("notification remove-rule photos new")
        run("notification delete-target thumbs", 1)
        run("notification delete-target --yes thumbs")
        node.stop()
        assert "t0ken" not in node.log.read_text() and "secret-path" not in node.log.read_text()
