"""Real appliances whose card is replaced, with the privileged service of a simulated machine."""

from __future__ import annotations

import contextlib
import http.client
import http.server
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import threading
import time
from html import unescape

import pytest

from garage_lite.privileged.volumes import _id
from garage_lite.web.console.auth.second_factor import STEP_SECONDS, code_at
from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import NAME, PASSWORD
from tests.e2e.console_appliance import ConsoleAppliance
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import ROOT, program
from tests.release.released_code import shared_tree
from tests.services.backup.machine import BUCKET
from tests.services.friends.two_nodes import CONTENT, back_up, machine_in
from tests.support.process import free_ports
from tests.support.requirements import require_programs
from tests.support.waiting import until

pytestmark = [pytest.mark.tier("slow"), pytest.mark.timeout(600)]

NEW_PASSWORD = "another long passphrase 77"
SECRET = "A" * 32


def disk(name, digit, label, contents):
    contents.mkdir()
    uuid = f"{digit * 8}-0000-4000-8000-000000000000"
    found = SimDisk(name, file_system="ext4", label=label, uuid=uuid, in_partition=False)
    found.contents = contents
    return found


class Box(ConsoleAppliance):
    """It has two data disks and a backup disk, which appear as links while they are mounted."""

    def __init__(self, stack, directory):
        directory.mkdir()
        super().__init__(directory)
        self.machine = SimBox(
            disk("sda", "a", "garage-lite", directory / "a"),
            disk("sdb", "b", "garage-lite", directory / "b"),
            disk("sdc", "c", "backups", directory / "c"),
            with_folders=True,
        )
        mounts = f"{directory}/srv"
        service = SimPrivilegedService(
            self.caretaker, self.machine, {os.getuid()}, mounts=mounts, idle=600
        )
        stack.callback(service.end)
        stack.callback(self.kill)

    def flash(self):
        """Leave nothing but the disks, and start this tree's version."""
        self.kill()
        for name in list(self.machine.disks):
            self.machine.disks[name] = self.machine.unplug(name)
        self.machine.files.clear()
        shutil.rmtree(self.directory / "state")
        self.program = program(ROOT)
        self.start()

    def choose_disk(self, password):
        self.cookie = self._post("/setup/claim", "", code=self.setup_code(), password=password)
        self._post("/setup/storage", self.cookie, place=self.choice("/setup/storage", "sda"))

    def continue_node(self):
        """Return the last page of the wizard."""
        self.choose_disk(NEW_PASSWORD)
        assert "Continue as the box that used this disk" in self.page("/setup/cluster")
        self._post("/setup/cluster", self.cookie, cluster="new")
        return self.page("/setup/done")

    def choice(self, path, name):
        return re.search(f'value="(disk:{name}-[0-9a-f]+)"', self.page(path))[1]

    def page(self, path):
        status, text = self.ask(path, {"Cookie": self.cookie})
        assert status == 200, (status, text)
        return unescape(text)

    def send(self, path, body, kind="application/json"):
        connection = http.client.HTTPConnection("127.0.0.1", self.console_port, timeout=120)
        headers = {"Content-Type": kind, "Cookie": self.cookie, "Origin": self.url}
        headers["Host"] = f"{NAME}:{self.console_port}"
        with contextlib.closing(connection):
            text = body if isinstance(body, str) else json.dumps(body)
            connection.request("POST", path, text, headers)
            answer = connection.getresponse()
            assert answer.status == 200, answer.read()

    def set_up_on_disk(self):
        self.start()
        self.choose_disk(PASSWORD)
        self._post("/setup/cluster", self.cookie, cluster="new")
        self._post("/setup/place", self.cookie, zone="home", name="attic")
        self._post("/setup/bucket", self.cookie, purpose="other", bucket="first")
        self._post("/setup/finish", self.cookie)

    def add_disk(self):
        form = f"place={self.choice('/disks', 'sdb')}"
        self.send("/disks", form, "application/x-www-form-urlencoded")

    def restart(self):
        self.stop()
        self.start_with_node()


@pytest.fixture
def stack(tmp_path):
    with contextlib.ExitStack() as found:
        yield found


@pytest.fixture
def webhook():
    """Provide the URL of a server, and the list of what it has received."""
    received = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            received.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(204)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/", received
        server.shutdown()


def store_files(box, key):
    with contextlib.closing(s3_of(box, key)) as s3:
        s3.create_bucket(Bucket=BUCKET)
        for number in range(24):
            s3.put_object(Bucket=BUCKET, Key=str(number), Body=CONTENT[number:][:100_000])


def check_files(box, key):
    with contextlib.closing(s3_of(box, key)) as s3:
        for number in range(24):
            found = s3.get_object(Bucket=BUCKET, Key=str(number))["Body"].read()
            assert found == CONTENT[number:][:100_000]


def s3_of(box, key):
    return boto_client(Site(box.endpoint, key))


def give_domain(box, directory_url):
    """Set a domain on loopback ports, with a certificate as if it had been issued."""
    require_programs("openssl")
    https, http = free_ports(2)
    ports = f'[https]\nbind_addr = "127.0.0.1:{https}"\nhttp_bind_addr = "127.0.0.1:{http}"\n'
    box.config.write_text(f"{box.config.read_text()}\n{ports}")
    folder = box.config.parent / "https/certificates"
    folder.mkdir(parents=True)
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=box.test"
    pem = subprocess.run([*make.split(), "-keyout", "-"], capture_output=True, check=True).stdout
    (folder / "box.test.pem").write_bytes(pem)
    now_ms = int(time.time() * 1000)
    record = {"obtained_ms": now_ms, "expires_ms": now_ms + 10**9, "directory_url": directory_url}
    (folder / "records.json").write_text(json.dumps({"box.test": record}))
    settings = {"domain": "box.test", "accept_terms": True, "directory_url": directory_url}
    (folder.parent / "settings.json").write_text(json.dumps(settings))
    return https


def served_certificate(port):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    plain = socket.create_connection(("127.0.0.1", port), timeout=60)
    with plain, context.wrap_socket(plain, server_hostname="box.test") as connection:
        return connection.getpeercert(binary_form=True)


def back_up_to_disk(box):
    fields = {"volume": _id(box.machine.disks["sdc"].uuid), "intervalSeconds": 86400}
    box.send("/api/backup/schedule", {**fields, "password": PASSWORD, "force": True})


def test_a_new_card_gets_everything_back_from_the_old_disk(stack, webhook, tmp_path):
    (url, alerts), box = webhook, Box(stack, tmp_path / "box")
    box.set_up_on_disk()
    box.add_disk()
    box.send("/api/box/addresses", {"console": "http://box.test"})
    https = give_domain(box, f"{url.replace('http', 'https')}acme")
    box.restart()
    key = box.create_key("laptop")
    store_files(box, key)
    back_up_to_disk(box)
    box.asked("UpdateAlertSettings", {"webhook": {"url": url, "plain": True}})
    friend = machine_in(stack, tmp_path / "friend")
    friend.set_up()
    friend.call("PUT", "file", b"theirs")
    invitation = box.asked("InviteFriend", {"name": "anna", "space": 10**8})["code"]
    friend.cli("friend", "add", invitation, "--name", "ben")
    invitation = friend.cli("friend", "invite", "bea", "--space", "100MB", "-q").strip()
    box.cli("friend", "add", invitation, "--name", "carl")
    code = code_at(SECRET, int(time.time()) // STEP_SECONDS)
    box.send("/api/second-factor", {"password": PASSWORD, "secret": SECRET, "code": code})
    config, certificate = box.config.read_text(), served_certificate(https)
    node, copy = box.cli("node", "id", "-q"), tmp_path / "box/a/garage-lite/meta/card-copy.json"
    until(lambda: SECRET in copy.read_text(), 60)
    assert copy.stat().st_mode & 0o077 == 0 and "argon2" not in copy.read_text()

    box.flash()
    page = box.continue_node()
    assert "Your box is back" in page and "authenticator" in page and "notice warn" not in page
    assert (box.config.read_text(), box.cli("node", "id", "-q")) == (config, node)
    check_files(box, key)
    assert served_certificate(https) == certificate
    alerts.clear()
    box.cli("json-api", "SendTestAlert")
    assert alerts
    back_up(friend)
    box.cli("backup", "run", "friend:carl", timeout=120)
    until(lambda: box.machine.disks["sdc"].mounted, 60)
    account = json.loads((box.config.parent / "console.json").read_text())
    assert account["secondFactor"]["secret"] == SECRET
    written = copy.stat().st_mtime_ns
    box.restart()
    check_files(box, key)
    box.stop()
    assert copy.stat().st_mtime_ns == written


def test_a_disk_of_0_2_0_brings_its_other_disks(stack, webhook, tmp_path, tmp_path_factory):
    (url, alerts), box = webhook, Box(stack, tmp_path / "box")
    box.program = program(shared_tree("cd694862", tmp_path_factory))
    box.set_up_on_disk()
    box.add_disk()
    box.restart()
    key = box.create_key("laptop")
    store_files(box, key)
    back_up_to_disk(box)
    box.asked("UpdateAlertSettings", {"webhook": {"url": url, "plain": True}})
    friend = machine_in(stack, tmp_path / "friend")
    friend.set_up()
    friend.call("PUT", "file", b"theirs")
    invitation = box.asked("InviteFriend", {"name": "anna", "space": 10**8})["code"]
    friend.cli("friend", "add", invitation, "--name", "ben")

    box.flash()
    backup_disk = box.machine.unplug("sdc")
    assert "no copy of the old card" in box.continue_node()
    check_files(box, key)
    assert box.config.read_text().count("capacity") == 2
    alerts.clear()
    box.cli("json-api", "SendTestAlert")
    assert alerts
    back_up(friend)
    box.machine.plug(backup_disk)
    box.restart()
    until(lambda: backup_disk.mounted, 60)


def test_settings_that_need_the_old_machine_do_not_keep_the_node_from_starting(stack, tmp_path):
    box = Box(stack, tmp_path / "box")
    box.set_up_on_disk()
    box.send("/api/box/addresses", {"console": "http://box.test"})
    (port,) = free_ports(1)
    config = box.config.read_text().replace(f":{box.web_port}", f":{port}")
    box.config.write_text(config)
    box.stop()

    box.flash()
    stack.enter_context(socket.create_server(("127.0.0.1", port)))
    assert "does not work on this box" in box.continue_node()
    assert "first" in box.cli("bucket", "list") and "http://box.test" in box.config.read_text()
    assert (box.config.parent / "garage.toml.from-old-card").read_text() == config


def test_a_data_disk_that_is_not_connected_is_not_taken_for_removed(stack, tmp_path):
    box = Box(stack, tmp_path / "box")
    box.set_up_on_disk()
    box.add_disk()
    box.restart()
    key = box.create_key("laptop")
    store_files(box, key)
    box.flash()
    (tmp_path / "box/a/garage-lite/meta/card-copy.json").write_text("{damaged")
    second = box.machine.unplug("sdb")
    assert "no copy of the old card" in box.continue_node()
    assert "disk-bbbbbbbb" in box.config.read_text()
    box.machine.plug(second)
    box.restart()
    until(lambda: second.mounted, 60)
    box.restart()
    check_files(box, key)


def test_a_copy_is_not_used_if_0_2_0_has_run_since(stack, tmp_path, tmp_path_factory):
    box = Box(stack, tmp_path / "box")
    box.program = program(shared_tree(PREVIOUS_RELEASE, tmp_path_factory))
    box.set_up_on_disk()
    box.send("/api/box/addresses", {"console": "http://outdated.test"})
    box.stop()
    assert "outdated.test" in (tmp_path / "box/a/garage-lite/meta/card-copy.json").read_text()
    box.config.write_text(box.config.read_text().replace("outdated.test", "later.test"))
    box.program = program(shared_tree("cd694862", tmp_path_factory))
    box.start_with_node()
    box.stop()

    box.flash()
    assert "no copy of the old card" in box.continue_node()
    assert "outdated.test" not in box.config.read_text() and "first" in box.cli("bucket", "list")


def test_a_backup_brings_the_cluster_key_back_and_friends_do_not_need_it(stack, tmp_path):
    box = Box(stack, tmp_path / "box")
    box.set_up_on_disk()
    box.asked("SetNewBucketEncryption", {"enabled": True})
    key = box.create_key("laptop")
    store_files(box, key)
    friend = machine_in(stack, tmp_path / "friend")
    friend.set_up()
    friend.call("PUT", "file", b"theirs")
    invitation = box.asked("InviteFriend", {"name": "anna", "space": 10**8})["code"]
    friend.cli("friend", "add", invitation, "--name", "ben")
    back_up(friend)
    folder = str(tmp_path / "backup")
    box.cli("backup", "schedule", folder, "--force")
    box.cli("backup", "run", folder, timeout=120)

    box.flash()
    assert "The cluster key was on the old card" in box.continue_node()
    back_up(friend)
    with pytest.raises(AssertionError, match="encrypted objects need it"):
        box.cli("backup", "run", folder, timeout=120)
    os.rename(folder, f"{folder}-away")
    with pytest.raises(AssertionError, match=re.escape(folder)):
        box.asked("ImportClusterKeys", {"fromBackups": True})
    os.rename(f"{folder}-away", folder)
    for _ in range(2):
        (found,) = box.asked("ImportClusterKeys", {"fromBackups": True})["keys"]
        assert not found["isMissing"]
    check_files(box, key)
    box.cli("backup", "run", folder, timeout=120)
    assert "cluster key" not in box.page("/setup/done")


def test_changes_by_hand_survive_a_new_path_of_the_node_s_folder(stack, tmp_path):
    box = Box(stack, tmp_path / "box")
    box.set_up_on_disk()
    box.config.write_text(f"compression_level = 3\n{box.config.read_text()}")
    box.stop()
    box.machine.disks["sda"].uuid = "dddddddd-0000-4000-8000-000000000000"

    box.flash()
    assert "notice warn" not in box.continue_node()
    config = box.config.read_text()
    assert "compression_level = 3" in config and "disk-dddddddd" in config
    assert "disk-aaaaaaaa" not in config
