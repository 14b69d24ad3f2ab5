"""Tests the provisioning file, with the manual's example."""

import pytest

from garage_lite.core.errors import ConfigError
from garage_lite.services.provisioning.toml_file import read_declaration
from tests.services.provisioning.minio_requests import client
from tests.support.process import NodeProcess
from tests.support.tiers import ROOT
from tests.support.waiting import until

PAGE = (ROOT / "garage_lite/web/manual/provisioning.md").read_text()
EXAMPLE = PAGE.split("```toml")[1].split("```")[0]
USER = '[users.app]\nsecret = "hunter2hunter2"\n'


def test_a_node_applies_the_file_when_it_can_and_then_only_what_changed(tmp_path, monkeypatch):
    file, node = tmp_path / "provision.toml", NodeProcess(tmp_path)
    file.write_text(EXAMPLE, encoding="utf-8-sig", newline="\r\n")
    monkeypatch.setenv("GARAGE_LITE_PROVISION_FILE", str(file))
    monkeypatch.setenv("APP_SECRET", "app-secret-key")

    def outcomes():
        requests = (
            ("PUT", "uploads", "a"),
            ("DELETE", "uploads", "a"),
            ("PUT", "assets", "logos/a"),
        )
        with client(node.endpoint, "app") as app:
            assert app.call("GET", "assets", "", "prefix=logos%2F").status == 200
            assert app.call("GET", "assets").status == 403
            return [app.call(*each).status for each in requests]

    with node.running(stop=False):
        until(lambda: "file is applied" in node.log.read_text())
        assert outcomes() == [200, 403, 403]
        uploads = node.asked("GetBucketInfo?globalAlias=uploads")
        assert (uploads["versioning"], uploads["quotas"]["maxSize"]) == ("Enabled", 20 * 10**9)
        node.kill()
        node.log.write_text("")
        file.write_text(EXAMPLE.replace('["keep-files"]', "[]"))
        monkeypatch.setenv("APP_SECRET", "another-secret")
        node.start()
        assert outcomes() == [200, 204, 403]
        updated, refused = node.log.read_text().split("Provisioning: ")[1:]
        assert "Updated the account app" in updated and "stays valid" in refused
        rule = '{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::*"}'
        node.asked(
            "SetBucketPolicy", {"bucketId": uploads["id"], "policy": f'{{"Statement": {rule}}}'}
        )
        node.kill()
        other = USER.replace("app", "new") + "access = { uplods = 'read' }"
        file.write_text(f"[buckets.uploads]\npublic = false\nwebsite_cache_seconds = 7\n{other}")
        node.start()
        uploads = node.asked("GetBucketInfo?globalAlias=uploads")
        assert "publicAccess" not in uploads and uploads["websiteCacheSeconds"] == 7
        assert "uplods does not exist" in node.log.read_text()
        assert "The key app is not in this file" in node.log.read_text()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[user.app]", "user is unknown"),
        ("[buckets.www.example.org]", "needs quotes"),
        ("[buckets.abc]\npublic = 'yes'", "buckets.abc: public must be true or false"),
        ("[buckets.abc]\nwebsite_cache_seconds = true", "whole number of seconds"),
        ("[users.app]", "exactly one of"),
        ("[users.app]\nsecret_env = 'hunter2'", "not set"),
        ("[users.app]\nsecret = '${APP_SECRET}'", "use secret_env"),
        (USER + "policies = ['rw']", "policy rw is unknown"),
        (USER + "access = { abc = 'all' }", '"read" or "write"'),
        ("[policies]\na = 'a.json'", "policies.a: can't read"),
    ],
)
def test_an_invalid_file_is_refused_without_showing_a_secret(tmp_path, text, message):
    (file := tmp_path / "file").write_text(text)
    with pytest.raises(ConfigError, match=message) as caught:
        read_declaration(str(file), {})
    assert "hunter2" not in str(caught.value)
