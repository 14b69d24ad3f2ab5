"""The previous release's single file, with its own launcher, is updated to this tree."""

import json
import os
import signal
from contextlib import closing

import pytest

import release as signing
from garage_lite import __version__
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.lsm.manifest import FORMAT, decode_manifest
from garage_lite.updates.plan import UpdateStage, decode
from garage_lite.updates.program import own_architecture
from selftest import family
from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import PASSWORD
from tests.e2e.client import Client
from tests.release.archives import PREVIOUS_RELEASE, version_of
from tests.release.dataset import MIB, noise
from tests.release.released_code import shared_tree
from tests.support.waiting import until
from tests.updates.programs import HELD_TRIAL, KEY, Box, make_program

pytestmark = pytest.mark.timeout(600)
OLD, NEW = version_of(PREVIOUS_RELEASE), __version__
NAME = f"garage-lite-{NEW}-{own_architecture()}"


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    """A folder with the released program, and with this tree signed as the next release."""
    folder = tmp_path_factory.mktemp("programs")
    tree = shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
    make_program(folder / "old", OLD, HELD_TRIAL, tree=tree)
    key = folder / "key"
    key.touch(0o600)
    key.write_text(bytes(KEY).hex())
    signing.sign_files([make_program(folder / NAME, NEW)], key, NEW)
    return folder


class Node(Box):
    """A node that remembers the objects that were written to it."""

    def set_up(self):
        self.start()
        self.lay_out()
        self.site, self.objects = Site(self.endpoint, self.create_key("test")), {}
        with closing(boto_client(self.site)) as s3:
            s3.create_bucket(Bucket="photos")
        self.write("released")

    def write(self, prefix):
        with closing(boto_client(self.site)) as s3:
            for size in (100, 8000, 200_000, 3 * MIB):
                name = f"{prefix}/{size}"
                self.objects[name] = noise(name, size)
                s3.put_object(Bucket="photos", Key=name, Body=self.objects[name])
            s3.put_object(Bucket="photos", Key="deleted", Body=noise(prefix, 9000))
            s3.delete_object(Bucket="photos", Key="deleted")
            target = {"Bucket": "photos", "Key": f"{prefix}/multipart"}
            body = self.objects[target["Key"]] = noise(prefix, 70_000)
            target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]
            etag = s3.upload_part(**target, PartNumber=1, Body=body)["ETag"]
            parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
            s3.complete_multipart_upload(**target, MultipartUpload=parts)

    def check(self):
        with closing(boto_client(self.site)) as s3:
            for name, body in self.objects.items():
                assert s3.get_object(Bucket="photos", Key=name)["Body"].read() == body, name

    def formats(self):
        """Return the formats in the metadata manifest and in the data directory's marker."""
        manifest = decode_manifest((self.directory / "meta/metalog/manifest").read_bytes())
        marker = (self.directory / "data" / MARKER_NAME).read_text()
        return manifest.format, int(marker.split("\nformat ")[1].split()[0])

    def record(self):
        return decode((self.directory / "garage-lite.update-state").read_bytes())


@pytest.fixture
def node(programs, tmp_path):
    node = Node(tmp_path)
    node.install(programs / "old")
    try:
        node.set_up()
        yield node
    finally:
        node.kill()


def test_a_failed_trial_goes_back_with_everything_that_it_stored(node, programs):
    formats = node.formats()
    node.hold_file.touch()
    node.stop()
    said = node.update(str(programs / f"{NAME}.update"))
    assert said.status == 0 and "next start" in said.text, said
    for name, interrupt in (("signal", node.stop), ("power cut", node.kill)):
        node.start()
        assert node.running_version() == NEW
        node.write(name)
        interrupt()
    node.start()
    assert node.running_version() == NEW
    node.write("crash")
    node.cli("meta", "compact")
    node.cli("meta", "snapshot")
    os.kill(family(node.process.pid)[-1], signal.SIGKILL)
    until(lambda: node.record().stage is UpdateStage.FAILED, log=node.log_tail)
    assert node.running_version() == node.version() == OLD
    assert node.formats() == formats
    node.check()
    node.write("afterwards")
    node.stop()
    node.cli("doctor", "--blocks")


def test_the_console_installs_the_signed_file(node, programs):
    node.claim()
    console = Client(node)
    taken = console.call("PUT", "/api/update", (programs / f"{NAME}.update").read_bytes())
    assert taken.status == 200, taken
    start = json.dumps({"version": NEW, "password": PASSWORD}).encode()
    assert console.call("POST", "/api/update", start).status == 200
    until(lambda: node.running_version() == node.version() == NEW, log=node.log_tail)
    node.write("final")
    node.check()
    node.wait_until_untroubled()
    node.stop()


def test_a_program_that_is_replaced_by_hand_upgrades_before_it_serves(node, programs):
    node.stop()
    node.install(programs / NAME)
    node.start()
    assert node.formats() == (FORMAT, FORMAT)
    node.check()
    node.stop()
