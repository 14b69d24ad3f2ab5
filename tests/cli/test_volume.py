"""Tests `server` with a volume: MinIO's command line, its root variables and its data."""

from __future__ import annotations

import contextlib
import os
import shutil
import ssl
import subprocess
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

import pytest

from garage_lite.cli import main
from garage_lite.cli.shell.minio_line import translate
from garage_lite.config.minio import MinioVariables
from garage_lite.config.volume import bucket_folders
from garage_lite.core.model.cors import allowed
from tests.support.process import Key, NodeProcess
from tests.support.sigv4 import Client, Signer
from tests.support.volume_process import VolumeProcess
from tests.support.waiting import until

ROOT = {"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "password"}


@pytest.mark.parametrize(
    ("line", "variables", "message"),
    [
        (
            "server {} --console-address 9001",
            {},
            "--console-address: '9001' is not a valid address",
        ),
        ("server {} {}/other", {}, "A node has one volume"),
        ("server {}/disk{{1...4}}", {}, "A node has one volume"),
        ("server --address :9000", {}, "need a volume"),
        ("minio server {} --quite", {}, "unknown option --quite"),
        ("server {}", {"MINIO_ADDRESS": "nine"}, "MINIO_ADDRESS: "),
        ("server {}", {"MINIO_SECRET_KEY": "password"}, "MINIO_ACCESS_KEY is missing"),
        ("server {}", {"MINIO_DEFAULT_BUCKETS": "one,No"}, "MINIO_DEFAULT_BUCKETS: "),
        ("server {}", {"MINIO_DEFAULT_BUCKETS": "one:open"}, "'open' is not one of"),
        ("server {}", {"MINIO_API_CORS_ALLOW_ORIGIN": "*.*"}, "more than one wildcard"),
        ("-c other.toml server {}", {}, "other.toml already sets the data location"),
        ("server {}", {"MINIO_ROOT_USER": "admin"}, "MINIO_ROOT_PASSWORD is missing"),
        ("server {}", {**ROOT, "MINIO_ROOT_PASSWORD": "short"}, "not a valid access key"),
        ("server {}", {**ROOT, "MINIO_ROOT_USER_FILE": "{}/absent"}, "can't read the secret file"),
        ("status", {"GARAGE_LITE_VOLUME": "{}"}, "written when the node first starts"),
    ],
)
def test_bad_input_changes_nothing(tmp_path, monkeypatch, capsys, line, variables, message):
    monkeypatch.setattr("garage_lite.logs.set_up", lambda environ, is_journal: None)
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(tmp_path))
    assert main(line.format(tmp_path, tmp_path).split()) == 1
    assert message in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("mark", [".minio.sys", "disk1/.minio.sys"])
def test_minios_data_is_not_touched(tmp_path, monkeypatch, capsys, mark):
    monkeypatch.setattr("garage_lite.logs.set_up", lambda environ, is_journal: None)
    (tmp_path / mark).mkdir(parents=True)
    before = set(tmp_path.rglob("*"))
    assert main(["server", str(tmp_path)]) == 1
    assert "holds MinIO's data" in capsys.readouterr().err
    assert set(tmp_path.rglob("*")) == before


def test_a_secret_file_takes_precedence(tmp_path):
    file = tmp_path / "secret"
    file.write_text("from the file\n")
    os.chmod(file, 0o444)  # as Docker mounts it
    given = {**ROOT, "MINIO_ROOT_PASSWORD_FILE": str(file)}
    assert MinioVariables(given).root_key() == ("admin", "from the file")
    assert MinioVariables({}).root_key() is None


@pytest.mark.tier("slow")
def test_the_root_key_across_restarts(tmp_path):
    node = VolumeProcess(tmp_path)
    first, second = Key("admin", "password"), Key("second", "another password")

    def status(key, method, name=""):
        with node.s3_client(key, "us-east-1") as client:
            return client.call(method, "photos", name).status

    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.root_key = first
        node.start()
        assert (status(first, "PUT"), status(first, "PUT", "cat")) == (200, 200)
        node.stop()

        node.root_key = Key("admin", "a changed password")
        node.launch()
        assert node.process.wait(120) == 1
        assert "a key's secret cannot be changed" in node.log_tail()
        node.kill()

        for current, previous in ((second, first), (first, second)):
            node.root_key = current
            node.start()
            assert (status(current, "GET", "cat"), status(previous, "GET", "cat")) == (200, 403)
            if current is first:
                node.cli("key", "delete", "--yes", "admin")
            node.stop()

        node.start()
        assert (status(first, "GET", "cat"), status(second, "GET", "cat")) == (403, 403)
        node.stop()
    assert "the access key admin was deleted" in node.log.read_text()
    assert second.secret_key not in node.log.read_text()


@pytest.mark.tier("slow")
def test_a_node_that_lost_its_metadata_begins_no_new_cluster(tmp_path):
    """It may have peers, so it must not acknowledge writes as an empty single node."""
    node = VolumeProcess(tmp_path)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.start()
        assert "layout version: 1" in node.cli("layout", "show")
        node.stop()
        shutil.rmtree(node.volume / "meta" / "metalog")
        shutil.rmtree(node.volume / "data")
        node.start()
        assert "layout version: 0" in node.cli("layout", "show")


def test_another_path_does_not_start_an_empty_node(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("garage_lite.logs.set_up", lambda environ, is_journal: None)
    old, new = VolumeProcess(tmp_path).volume, tmp_path / "export"
    (old / "meta").mkdir()
    (old / "meta/node_key").touch()
    monkeypatch.setenv("GARAGE_LITE_VOLUME", str(old))
    assert main(["server", str(new)]) == 1
    assert f"The volume is {old}" in capsys.readouterr().err
    old.rename(new)
    assert main(["server", str(new)]) == 1
    assert "Mount the volume where it was" in capsys.readouterr().err
    assert not old.exists()


@pytest.mark.parametrize(
    ("line", "translated", "ignored"),
    [
        ("minio --json -C /c server /d", "server /d", "--json --config-dir"),
        (
            "server -address=:1 -S /c --compat /d",
            "server /d --address :1 --certs-dir /c",
            "--compat",
        ),
        ("server --ftp=address=:21 minio", "server minio", "--ftp"),
        ("status --json", "status --json", ""),
    ],
)
def test_minios_command_line(line, translated, ignored):
    assert translate(line.split()) == (translated.split(), ignored.split())


def test_after_the_first_start_only_empty_folders_become_buckets(tmp_path):
    for name in ("media", "full/inner", "No Name", "lost+found", "data", "meta"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "file").touch()
    assert bucket_folders(str(tmp_path)) == ["full", "media"]
    (tmp_path / "garage.toml").touch()
    assert bucket_folders(str(tmp_path)) == ["media"]


def test_variables_from_a_file(tmp_path):
    file = tmp_path / "config.env"
    file.write_text(
        '# MINIO_DOMAIN=old\nexport MINIO_REGION="eu-1"\r\nMINIO_BROWSER=off\n'
        "MINIO_API_CORS_ALLOW_ORIGIN=https://a.example, https://*.b.example\n"
    )
    variables = MinioVariables({"MINIO_CONFIG_ENV_FILE": str(file)})
    settings = variables.s3_settings(has_root_key=True)
    rules = settings.pop("default_cors")
    assert allowed(rules, "https://x.b.example", "PUT") and not allowed(
        rules, "https://c.example", "GET"
    )
    assert (settings, variables.unused()) == ({"s3_region": "eu-1"}, ["MINIO_BROWSER"])
    assert MinioVariables({}).s3_settings(has_root_key=False) == {}
    assert (
        MinioVariables({"MINIO_API_CORS_ALLOW_ORIGIN": "off"}).s3_settings(has_root_key=True) == {}
    )


@pytest.mark.tier("slow")
def test_buckets_cors_and_certificates(tmp_path):
    node = VolumeProcess(tmp_path)
    node.root_key = Key("admin", "password")
    node.variables = ["MINIO_DEFAULT_BUCKETS=site:download; own"]
    (node.volume / "media").mkdir()
    origin = "https://app.example"
    connection = HTTPConnection("127.0.0.1", node.s3_port)

    def browser(method, path):
        with contextlib.closing(connection):
            connection.request(
                method, path, headers={"Origin": origin, "Access-Control-Request-Method": "PUT"}
            )
            with connection.getresponse() as response:
                return response.status, response.getheader("Access-Control-Allow-Origin")

    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.start()
        node.cli("bucket", "create", "imported")
        signer = Signer(f"127.0.0.1:{node.s3_port}", "admin", "password", "us-east-1")
        call = cleanup.enter_context(contextlib.closing(Client(node.endpoint, signer))).call
        assert {call("PUT", name, "a").status for name in ("site", "media", "imported")} == {200}
        assert {browser("OPTIONS", path) for path in ("/", "/new", "/own/a")} == {(200, origin)}
        assert browser("GET", "/site/a") == (200, origin)
        assert browser("PUT", "/site/a") == browser("GET", "/media/a") == (403, origin)
        rules = (
            b"<CORSConfiguration><CORSRule><AllowedOrigin>https://other.example</AllowedOrigin>"
            b"<AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>"
        )
        assert call("PUT", "own", query="cors=", body=rules).status == 200
        assert browser("OPTIONS", "/own/a") == (403, None)
        node.stop()

        request = (
            "openssl req -x509 -newkey ed25519 -nodes -keyout private.key -out public.crt"
            " -subj /CN=node -addext subjectAltName=IP:127.0.0.1"
        )
        subprocess.run(request.split(), cwd=tmp_path, check=True, capture_output=True)
        os.chmod(tmp_path / "private.key", 0o644)
        node.variables = [
            "MINIO_DEFAULT_BUCKETS=media:public",
            "MINIO_PROMETHEUS_AUTH_TYPE=public",
            "GARAGE_METRICS_TOKEN=secret",
        ]
        node.options = ["--certs-dir", str(tmp_path)]
        node.log.write_text("")
        node.launch()
        until(lambda: "is ready" in node.log.read_text(), process=node.process, log=node.log_tail)
        trusted = ssl.create_default_context(cafile=tmp_path / "public.crt")
        connection = HTTPSConnection("127.0.0.1", node.s3_port, context=trusted)
        paths = ("/site/a", "/media/a", "/minio/v2/metrics/cluster")
        assert [browser("GET", path)[0] for path in paths] == [200, 403, 403]


@pytest.mark.tier("slow")
def test_the_images_mc_publishes_one_folder_and_keeps_other_policies(tmp_path):
    node = NodeProcess(tmp_path)
    script = Path(__file__).parents[2] / "packaging/container/mc"

    def mc(line):
        variables = {"PATH": os.environ["PATH"], "MC_CONFIG_DIR": str(tmp_path / "mc")}
        return subprocess.run(["bash", script, *line.split()], env=variables).returncode

    with node.running(stop=False):
        key = node.create_key("mc")
        assert mc(f"alias set m {node.endpoint} {key.access_key} {key.secret_key}") == 0
        assert mc("ping m -c 1") == mc("mb m/site") == 0
        assert [mc(f"anonymous set download m/site/{n}") for n in ("pub", "pub", "b")] == [0, 0, 1]
        opened = node.asked("GetBucketInfo?globalAlias=site")["publicAccess"]
        assert opened == {"read": ["pub*"], "list": []}
