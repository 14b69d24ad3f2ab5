"""A single-file program of a release, with its own launcher, is updated to this tree."""

import json
import os
import shutil
import signal
import subprocess
from contextlib import closing

import pytest

import release as signing
from garage_lite import __version__
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.doctor import examine
from garage_lite.core.findings import Findings
from garage_lite.core.lsm.manifest import FORMAT, decode_manifest
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table, timestamp_of
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.updates.plan import UpdateRecord, UpdateStage, decode, encode
from garage_lite.updates.program import own_architecture
from selftest import family
from tests.clients.conftest import Site, boto_client
from tests.cluster.processes import ProcessCluster
from tests.e2e.browser import PASSWORD
from tests.e2e.client import Client
from tests.release.archives import FORMAT_1_RELEASE, FORMAT_2_RELEASES, RELEASES, version_of
from tests.release.dataset import MIB, noise
from tests.release.nodes import LOOPBACK, RPC_SECRET
from tests.release.released_code import shared_tree
from tests.support.process import READY_SECONDS_MAX
from tests.support.waiting import until
from tests.updates.programs import HOLD, KEY, QUICK, Box, Member, make_program, make_update

pytestmark = pytest.mark.timeout(600)
FORMATS = {FORMAT_1_RELEASE: 1} | dict.fromkeys(FORMAT_2_RELEASES, 2)
"""The data format of each release."""
LAUNCHERS = dict.fromkeys(RELEASES, ("updates/launcher.py", "_read_status")) | {
    "1225d80": ("updates/launching.py", "_hear")
}
"""The module that runs a trial in each release, and its method that waits for the new version."""
from_format_1 = pytest.mark.parametrize("release", [FORMAT_1_RELEASE])
from_format_2 = pytest.mark.parametrize("release", FORMAT_2_RELEASES)
NEW = __version__
NAME = f"garage-lite-{NEW}-{own_architecture()}"


@pytest.fixture(scope="module")
def built():
    return {}


@pytest.fixture
def programs(release, built, tmp_path_factory):
    if release not in built:
        built[release] = build_programs(release, tmp_path_factory)
    return built[release]


def build_programs(release, tmp_path_factory):
    """Return a folder with the released program, and with this tree signed as the next release."""
    folder = tmp_path_factory.mktemp("programs")
    launcher, wait = LAUNCHERS[release]
    steady = f"        if self.{wait}(STEADY_SECONDS)"
    changes = [*QUICK["updates/launcher.py"], (steady, HOLD.format(wait) + steady)]
    old, tree = version_of(release), shared_tree(release, tmp_path_factory)
    make_program(folder / "old", old, {launcher: changes}, tree=tree)
    key = folder / "key"
    key.touch(0o600)
    key.write_text(bytes(KEY).hex())
    made = signing.sign_files([make_program(folder / NAME, NEW)], key, NEW, since=old)
    signing.sign_no_way_back(made[0], key)
    return folder


class Node(Box):
    """A node that remembers the objects that were written to it."""

    def set_up(self):
        self.start()
        self.lay_out()
        self.create_bucket(self.create_key("test"))

    def create_bucket(self, key):
        self.site, self.objects = Site(self.endpoint, key), {}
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
        """Return the update record. Releases up to 0.3.0 write it under the first name."""
        paths = (self.directory / f"garage-lite.{name}" for name in ("update", "update-state"))
        (path,) = (path for path in paths if path.exists())
        return decode(path.read_bytes())


class ClusterMember(Member, Node):
    """A node of a cluster."""


@pytest.fixture
def node(programs, tmp_path):
    node = Node(tmp_path)
    node.install(programs / "old")
    try:
        node.set_up()
        yield node
    finally:
        node.kill()


def stage(node, programs):
    """Stop the node and install the update, so that the next start is a trial."""
    node.stop()
    confirmation = ["--no-way-back"] if node.formats()[0] < FORMAT else []
    said = node.update(*confirmation, str(programs / f"{NAME}.update"))
    assert said.status == 0 and "next start" in said.text, said


def contents(directory):
    files = [path for path in directory.rglob("*") if path.is_file() and path.name != "lock"]
    return {path: path.read_bytes() for path in files}


def multipart_versions(node):
    """Return the multipart versions in the metadata of a stopped node."""
    store = str(node.directory / "meta/metalog")
    with closing(examine(LocalFiles(), store, SUFFIX_BYTES, bytes(16), Findings())) as found:
        batches = found.scan(bytes([Table.OBJECT]), bytes([Table.OBJECT + 1]))
        rows = [row for batch in batches for row in zip(*batch, strict=True)]
    versions = [ObjectVersion.decode(timestamp_of(key), value) for key, value in rows]
    return [version for version in versions if version.kind is VersionKind.MULTIPART]


def refusal(node, programs):
    """Start the released program, which must fail, and return what it prints."""
    command = [programs / "old", "-c", node.config, "server"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=READY_SECONDS_MAX)
    assert done.returncode == 1 and "Traceback" not in done.stderr, done.stderr
    return done.stderr


@pytest.mark.parametrize("release", RELEASES)
def test_a_failed_trial_goes_back_with_everything_that_it_stored(node, programs, release):
    node.hold_file.touch()
    stage(node, programs)
    for name, interrupt in (("signal", node.stop), ("power cut", node.kill)):
        node.start()
        assert node.running_version() == NEW
        node.write(name)
        interrupt()
    node.start()
    assert node.running_version() == NEW
    node.write("crash")
    if FORMATS[release] > 1:  # the command is that of the release
        node.cli("meta", "compact")
    node.cli("meta", "snapshot")
    os.kill(family(node.process.pid)[-1], signal.SIGKILL)
    until(lambda: node.record().stage is UpdateStage.FAILED, log=node.log_tail)
    assert node.running_version() == node.version() == version_of(release)
    assert node.formats() == (FORMATS[release],) * 2
    node.check()
    node.write("afterwards")
    node.stop()
    node.cli("doctor", "--blocks")


@from_format_1
def test_the_format_waits_for_the_promotion_by_another_user(node, programs):
    stage(node, programs)
    (node.directory / "garage-lite.update").write_bytes(encode(UpdateRecord(NEW, by_command=True)))
    node.start()
    until(lambda: node.record().stage is UpdateStage.WORKS, log=node.log_tail)
    node.write("not promoted")
    assert node.formats() == (1, 1)
    assert "runs already" in node.update(str(programs / f"{NAME}.update")).text
    until(lambda: node.formats() == (FORMAT, FORMAT), log=node.log_tail)
    node.write("promoted")
    node.check()
    node.stop()


@from_format_1
def test_the_console_updates_despite_a_reload_and_then_the_release_refuses(node, programs):
    node.claim()
    node.cli("meta", "snapshot")
    console = Client(node)
    refused = console.call("PUT", "/api/update", (programs / f"{NAME}.update").read_bytes())
    assert refused.status == 400 and "--no-way-back" in refused.json["message"]
    taken = console.call(
        "PUT", "/api/update", (programs / f"{NAME}.no-way-back.update").read_bytes()
    )
    assert taken.status == 200, taken
    node.hold_file.touch()
    start = json.dumps({"version": NEW, "password": PASSWORD}).encode()
    assert console.call("POST", "/api/update", start).status == 200
    until(lambda: node.running_version() == NEW, log=node.log_tail)
    node.process.send_signal(signal.SIGHUP)
    node.write("trial")
    assert node.formats() == (1, 1)
    node.hold_file.unlink()
    until(lambda: node.formats() == (FORMAT, FORMAT), log=node.log_tail)
    assert node.version() == NEW and "A signal ended the trial" in node.log.read_text()
    node.write("final")
    node.check()
    node.stop()

    meta, data = node.directory / "meta", node.directory / "data"
    before = contents(meta), contents(data)
    assert "written by a newer version" in refusal(node, programs)
    assert (contents(meta), contents(data)) == before
    (snapshot,) = meta.glob("**/snapshots/*Z")
    older = shutil.copytree(snapshot, node.directory / "snapshot")
    shutil.rmtree(meta / "metalog")
    older.rename(meta / "metalog")
    assert "written by a newer version" in refusal(node, programs)
    shutil.rmtree(meta)
    assert "written by a newer version" in refusal(node, programs)
    assert contents(data) == before[1]


@from_format_2
def test_the_console_updates_and_the_release_still_reads_everything(node, programs, release):
    node.claim()
    console = Client(node)
    taken = console.call("PUT", "/api/update", (programs / f"{NAME}.update").read_bytes())
    assert taken.status == 200, taken
    start = json.dumps({"version": NEW, "password": PASSWORD}).encode()
    assert console.call("POST", "/api/update", start).status == 200
    until(lambda: node.running_version() == node.version() == NEW, log=node.log_tail)
    node.write("final")
    node.cli("meta", "compact")
    node.stop()
    node.install(programs / "old")
    node.start()
    assert node.running_version() == version_of(release)
    node.check()
    node.write("downgraded")
    node.cli("meta", "compact")
    node.stop()
    node.cli("doctor", "--blocks")
    node.install(programs / NAME)
    node.start()
    node.check()
    node.wait_until_untroubled()
    node.stop()


@pytest.mark.parametrize("release", FORMAT_2_RELEASES[-1:])
def test_a_downgrade_to_a_release_that_does_not_know_the_record_ends(node, programs, release):
    node.stop()
    node.install(programs / NAME)
    node.start()
    older = make_update(programs / "old", version_of(release))
    assert node.update("--downgrade", str(older)).status == 0
    assert node.running_version() == node.version() == version_of(release)
    assert not (node.directory / "garage-lite.update-state").exists()
    node.check()
    node.stop()


@pytest.mark.parametrize("release", RELEASES)
def test_a_program_that_is_replaced_by_hand_upgrades_before_it_serves(node, programs):
    node.stop()
    node.install(programs / NAME)
    node.start()
    assert node.formats() == (FORMAT, FORMAT)
    node.check()
    node.stop()


@from_format_1
def test_the_last_node_of_a_cluster_goes_back_and_reads_what_its_peers_stored(programs, tmp_path):
    """Outside the consistent mode, feature level 2 changes how multipart uploads are stored."""
    folders = [tmp_path / f"node{number}" for number in range(3)]
    for folder in folders:
        folder.mkdir()
    cluster = ProcessCluster([ClusterMember(f, LOOPBACK, 3, secret=RPC_SECRET) for f in folders])
    try:
        first, _, last = cluster.nodes
        for node in cluster.nodes:
            node.install(programs / ("old" if node is last else NAME))
            node.config.write_text(f'consistency_mode = "degraded"\n{node.config.read_text()}')
        cluster.start()
        first.create_bucket(cluster.key)
        cluster.settle()  # In this mode, a read asks only one replica.
        last.site, last.objects = Site(last.endpoint, cluster.key), first.objects
        last.hold_file.touch()
        stage(last, programs)
        last.start()
        cluster.until(lambda: all(node.connections() == 2 for node in cluster.nodes))
        first.write("through a peer")
        last.write("through the node")
        cluster.settle()
        os.kill(family(last.process.pid)[-1], signal.SIGKILL)
        until(lambda: last.record().stage is UpdateStage.FAILED, log=last.log_tail)
        assert last.running_version() == version_of(FORMAT_1_RELEASE) and last.formats() == (1, 1)
        cluster.settle()
        last.check()
        first.stop()
        versions = multipart_versions(first)
        assert [version.lists_by_etag for version in versions] == [False] * 3
    finally:
        cluster.stop()
