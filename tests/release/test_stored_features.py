"""The current code enforces and continues what a release stored (see features.py, people.py)."""

import http.server
import json
import shutil
import threading

import pytest

from garage_lite.services.backup.generations import format_utc
from garage_lite.system import SystemClock
from tests.release.answers import changed_answers, differences
from tests.release.archives import BACKUP_FOLDER, releases_with
from tests.release.features import IMPORTED, MIRRORED, REMOTE_KEY, remote_server
from tests.release.nodes import ROOT, console_session, damage_found, post_form, program
from tests.release.people_checks import LONG_SESSIONS, check_people, check_sessions
from tests.release.stored_data import Client, check_login, single, start, three_nodes
from tests.services.backup.machine import command
from tests.support.waiting import until

__all__ = ["single", "three_nodes"]

BYPASS = {"x-amz-bypass-governance-retention": "true"}


@pytest.fixture(params=releases_with("single", "locks"))
def release(request):
    """The releases that have these features."""
    return request.param


@pytest.fixture
def webhook():
    """A receiver's address, and the object key of each event that it gets."""
    received = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            message = json.loads(self.rfile.read(int(self.headers["content-length"])))
            received.append(message["Records"][0]["s3"]["object"]["key"])
            self.send_response(204)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}/", received
        server.shutdown()
        thread.join()


def check_locks(client):
    hold_off = b"<LegalHold><Status>OFF</Status></LegalHold>"
    assert len(client.facts["locks"]) == 8
    for lock in client.facts["locks"]:
        kind, path, version = lock["kind"], lock["path"], {"versionId": lock["version"]}
        if kind == "vault":
            assert client.status("DELETE", path, query=version, headers=BYPASS, user="vault") == 403
            assert client.status("DELETE", path, user="vault") == 204
            assert client.status("GET", path, query=version, user="vault") == 200
            continue
        assert client.status("DELETE", path, query=version) == 403
        expected = 204 if kind == "governance" else 403
        assert client.status("DELETE", path, query=version, headers=BYPASS) == expected
        if kind == "legal-hold":
            client.call("PUT", path, hold_off, {**version, "legal-hold": ""})
            assert client.status("DELETE", path, query=version) == 204
        assert client.status("GET", path, query=version) == (200 if kind == "compliance" else 404)


def check_presets(client):
    for folder, expected in (("alice", 200), ("shared", 403), ("bob", 403)):
        assert client.status("PUT", f"/homes/{folder}/new", b"new", user="alice") == expected
    client.node.cli("bucket", "remove-preset", "homes", "--key", "alice", "--prefix", "shared/")
    assert client.status("GET", "/homes/shared/note", user="alice") == 403
    assert client.status("GET", "/homes/alice/new", user="alice") == 200
    assert "Vault:" in client.node.cli("bucket", "info", "vault")
    vault = client.admin("CreateVault", {"globalAlias": "vault"})
    assert vault["key"]["accessKeyId"] == client.credentials["keys"]["vault"][0]
    assert client.status("PUT", "/vault/new", b"new", user="vault") == 200


def check_encryption(client):
    reply = client.call("PUT", "/encrypted/new", b"new")
    assert reply.headers["x-amz-server-side-encryption"] == "AES256"
    keys = client.ask("ListClusterKeys")["keys"]
    assert [(key["isUsed"], key["isMissing"]) for key in keys] == [(True, False)] * 2


def check_links(client):
    link, node = client.facts["link"], client.node
    console = console_session(node, post_form(node, "/login", password=client.manifest["password"]))
    listed = console("GET", f"/api/links?bucket={client.bucket_id('plain')}")
    assert [(each["id"], each["hasFile"]) for each in listed] == [(link["id"], True)]
    assert client.status("GET", link["path"], api="anonymous") == 200
    console("DELETE", f"/api/links/{link['id']}")
    assert client.status("GET", link["path"], api="anonymous") == 404


def check_events(client, url, received):
    client.admin("SetNotificationTarget", {"name": "hook", "url": url})
    client.call("PUT", "/watched/new", b"new")
    until(lambda: "new" in received, log=client.node.log_tail)
    assert list(dict.fromkeys(received)) == [*client.facts["events"], "new"]


def check_all(client, webhook):
    for check in (check_locks, check_presets, check_encryption, check_links):
        check(client)
    check_events(client, *webhook)
    if "accounts" in client.facts:
        check_sessions(client)
        check_people(client)


def test_a_single_node_enforces_and_delivers_what_the_release_stored(single, webhook):
    node, manifest = single
    assert list(node.storage.glob("data/packs/*.pack"))
    node.program = program(ROOT, LONG_SESSIONS)
    node.start()
    check_all(Client(node, manifest), webhook)


def test_a_cluster_enforces_and_delivers_what_the_release_stored(three_nodes, webhook):
    cluster, manifest = three_nodes
    cluster.nodes[0].preamble = LONG_SESSIONS
    start(cluster)
    check_all(Client(cluster.nodes[0], manifest), webhook)


def test_the_mirror_and_the_import_continue(single, tmp_path):
    node, manifest = single
    client = Client(node, manifest)
    job, mirror = client.facts["import"], client.facts["mirror"]
    with remote_server(tmp_path / "remote") as remote:
        # The other server has a new port, and the mirror's copy has an object too many.
        file, url = node.storage / "meta/mirrors/offsite.json", remote.node.endpoint
        file.write_text(file.read_text().replace(mirror["url"], url))
        remote.call("PUT", "/copy/box/small", MIRRORED["small"])
        remote.call("PUT", "/copy/box/surplus", b"surplus")
        node.start()
        assert list(differences(job, client.ask("GetImport", id=job["id"]))) == []
        (shown,) = client.ask("ListMirrors")["mirrors"]
        assert list(differences({**mirror, "url": url}, shown)) == []

        node.cli("mirror", "set", "offsite", "--resume")
        node.cli("mirror", "run", "offsite")
        for name, content in MIRRORED.items():
            assert remote.call("GET", f"/copy/box/{name}").body == content
        assert b"surplus" not in remote.call("GET", "/copy").body

        # With its new port the server is another source, which may not replace the copies.
        remote.call("PUT", "/imported/small", b"changed there")
        again = client.admin("StartImport", {"url": url, **REMOTE_KEY, "buckets": ["imported"]})
        until(
            lambda: client.ask("GetImport", id=again["id"])["state"] != "running",
            log=client.node.log_tail,
        )
        counts = client.ask("GetImport", id=again["id"])["counts"]
        assert (counts["unchanged"], counts["conflicts"]) == (1, 1)
    for name, content in IMPORTED.items():
        assert client.call("GET", f"/imported/{name}").body == content


def test_the_released_backup_is_verified_restored_and_updated(single, tmp_path):
    node, manifest = single
    folder, state = tmp_path / BACKUP_FOLDER, node.config.parent
    command("backup", "verify", folder, check=True)
    # The restore keeps this configuration, which names the test's directories and ports.
    shutil.rmtree(node.storage)
    for name in ("cluster_keys", "console.json"):
        (state / name).unlink()
    command("backup", "restore", folder, "--directory", state, check=True)
    assert damage_found(node) == []

    def exported(name, *words):
        command("-c", node.config, "export", "plain", tmp_path / name, *words)
        paths = (path for path in (tmp_path / name).rglob("*") if path.is_file())
        return {path.name: path.read_bytes() for path in paths if path.suffix != ".jsonl"}

    from_disks = exported("disks", "--offline")
    assert len(from_disks) > 3 and exported("unconverted", "--from-backup", folder) == from_disks
    made = format_utc(SystemClock().now_ms())
    node.start()
    assert changed_answers(node, manifest) == []
    check_login(node, manifest)
    check_locks(Client(node, manifest))
    assert "Copied 0 " in node.cli("backup", "create", str(folder), "--keep-last", "2")
    command("backup", "verify", folder, check=True)
    if "accounts" in manifest["features"]:
        check_people(Client(node, manifest))
    node.stop()
    shutil.rmtree(node.storage)
    command("backup", "restore", folder, "--directory", state, "--to", made, check=True)
    assert damage_found(node) == []
    assert exported("converted", "--from-backup", folder, "--to", made) == from_disks
