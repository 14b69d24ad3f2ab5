"""What leaves a disk that is replaced, and which new places are refused."""

import json
import os

import pytest

from garage_lite.appliance import disk_checks
from garage_lite.appliance.data_locations import DATA, METADATA
from garage_lite.appliance.disk_checks import check_plan
from garage_lite.appliance.disk_plan import describe_disk, no_room
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.mounts import mount_point
from garage_lite.core.errors import DataDirError
from garage_lite.core.text.message import code_of
from garage_lite.node import METALOG
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.repository.root import ROOT
from garage_lite.services.backup.sources.mounts import FILE_NAME
from garage_lite.web.console.state.disk_job import DiskPlan
from tests.disks.machine import SystemFiles

REQUIRED = 'replication_factor = 1\nrpc_bind_addr = "127.0.0.1:3901"\n'
CONFIG = "/etc/garage.toml"


class MountedFiles(SystemFiles):
    def device(self, path):
        return super().device(mount_point(self, path))

    def free_bytes(self, path):
        return 0 if path.startswith("/full") else 10**15


class Machine(Host):
    """It has a disk for each of several mount points. /usb1 to /usb3 are on one drive."""

    working_directory = "/"

    def __init__(self, root):
        super().__init__()
        self.files = files = MountedFiles(root)
        for number, path in enumerate(["/", "/a", "/a/nested", "/b", "/c", "/full"], 1):
            files.mount(path, f"9:{number}", "ext4", "none")
        files.mount("/ram", "0:30", "tmpfs", "none")
        files.mount("/ram2", "0:31", "tmpfs", "none")
        files.add_device("sda")
        for number in (1, 2, 3):
            files.add_device(f"sda{number}", "sda", number=f"8:{number}")
            files.mount(f"/usb{number}", f"8:{number}", "ext4", f"/dev/sda{number}")

    def resolve(self, path):
        return os.path.normpath(os.path.join(self.working_directory, path))

    def may_write(self, directory):
        return self.files.exists(directory)

    def install(self, metadata, *data, **settings):
        """Create a node's directories, and return its garage.toml."""
        self.files.write(f"{metadata}/{METALOG}/file", "rows")
        for path in data:
            self.files.write(f"{path}/{MARKER_NAME}", "marker")
        listed = ", ".join(f'{{ path = "{path}", capacity = "1G" }}' for path in data)
        more = "".join(f'{name} = "{value}"\n' for name, value in settings.items())
        return f'{REQUIRED}metadata_dir = "{metadata}"\ndata_dir = [{listed}]\n{more}'


@pytest.fixture
def host(tmp_path):
    return Machine(tmp_path)


@pytest.mark.parametrize(
    ("data", "old", "emptied"),
    [
        pytest.param(["/a/data", "/b/data"], "/b/data", "/b/data", id="a directory"),
        pytest.param(["/a/data", "/b/data"], "/b", "/b/data", id="a mount point"),
        pytest.param(["/b/x", "/b/x/y"], "/b/x", "/b/x", id="an exact name goes first"),
        pytest.param(["/a/data", "/a/x/y"], "", "/a/data", id="the one beside the metadata"),
        pytest.param(["/a/x/y", "/b/data"], "/a/meta", "/a/x/y", id="on the metadata's disk"),
        pytest.param(["/a/nested"], "/a/meta", "", id="another disk beside the metadata"),
        pytest.param(["/b/data"], "/a", "", id="only metadata"),
    ],
)
def test_which_directory_a_name_means(host, data, old, emptied):
    plan = describe_disk(host, host.install("/a/meta", *data), CONFIG, old)
    assert (plan.data, plan.is_missing) == (emptied, False)


@pytest.mark.parametrize(
    ("data", "old"), [(["/a/data"], "/"), (["/a/data"], "/b"), (["/a/data", "/a/x/y"], "/a")]
)
def test_a_name_for_no_directory_or_for_several_is_refused(host, data, old):
    with pytest.raises(DataDirError, match="does not name one"):
        describe_disk(host, host.install("/a/meta", *data), CONFIG, old)


def test_metadata_on_the_system_disk_takes_no_distant_directory_along(host):
    plan = describe_disk(host, host.install("/var/node/meta", "/srv/data"), CONFIG, "")
    assert plan == DiskPlan("/var/node/meta", metadata="/var/node/meta")


@pytest.mark.parametrize(
    ("directories", "options", "is_free"),
    [
        pytest.param(["/a/meta", "/a/data"], {}, True, id="everything leaves"),
        pytest.param(["/b/meta", "/a/data", "/a/more"], {}, False, id="other data stays"),
        pytest.param(["/b/meta", "/a/data"], {"target": "/a/new"}, False, id="the target is there"),
        pytest.param(["/a/meta", "/a/data"], {"source": "/a/g.toml"}, False, id="settings stay"),
        pytest.param(["/a/meta", "/a/data"], {"keep_metadata": True}, False, id="metadata stays"),
        pytest.param(["/b/meta", "/a/data"], {"keep_metadata": True}, True, id="nothing to keep"),
    ],
)
def test_a_disk_is_given_up_only_if_nothing_stays_on_it(host, directories, options, is_free):
    text = host.install(*directories)
    plan = describe_disk(host, text, old="/a/data", **{"source": CONFIG} | options)
    assert plan.is_whole_disk is is_free
    if is_free:
        assert plan.disk == "/a"


@pytest.mark.parametrize(
    ("metadata", "old", "options", "moves"),
    [
        ("/a/meta", "/a/data", {}, True),
        ("/a/meta", "/a/data", {"source": "/a/garage.toml"}, True),
        ("/a/meta", "/a/data", {"keep_metadata": True}, False),
        ("/b/meta", "/a/data", {}, False),
        ("/b/meta", "/b", {"keep_metadata": True}, True),
        ("/a/nested/meta", "/a/data", {}, False),
        ("/srv/meta", "/srv/data", {}, True),
        ("/srv/meta", "/srv/data", {"source": "/srv/garage.toml"}, False),
        ("/srv/meta", "/srv", {"source": "/srv/garage.toml"}, True),
    ],
)
def test_when_the_metadata_moves(host, metadata, old, options, moves):
    text = host.install(metadata, "/a/data", "/srv/data")
    plan = describe_disk(host, text, old=old, **{"source": CONFIG} | options)
    assert plan.metadata == (metadata if moves else "")


def test_a_key_file_on_the_disk_moves_or_keeps_the_disk_in_use(host):
    text = host.install("/b/meta", "/a/data", cluster_key_file="/a/keys", rpc_secret_file="/b/s")
    assert describe_disk(host, text, CONFIG, "/a").others == {"/a/keys": "cluster_key_file"}
    assert describe_disk(host, text, CONFIG, "/a", keep_metadata=True) == DiskPlan("/a", "/a/data")


def test_a_file_in_the_metadata_directory_is_not_moved_twice(host):
    text = host.install("/a/meta", "/a/data", cluster_key_file="/a/meta/keys")
    assert describe_disk(host, text, CONFIG, "/a").others == {}


def test_absent_data_can_be_given_up_but_absent_metadata_can_not(host):
    text = f'{REQUIRED}metadata_dir = "/a/meta"\ndata_dir = "/b/data"\n'
    assert describe_disk(host, text, CONFIG, "/b").is_missing
    with pytest.raises(DataDirError, match="metadata is not at /a/meta"):
        describe_disk(host, text, CONFIG, "/a")


def refusal(host, text, *, data="/a/data", force=False, **fields):
    """Return the code of the error for a plan, or None."""
    try:
        check_plan(host, text, DiskPlan("/a", data, **fields), force=force, appliance="")
    except DataDirError as error:
        return code_of(error.message)
    return None


def metadata_to(path):
    return {"metadata": "/a/meta", "new_metadata": path}


@pytest.mark.parametrize(
    ("plan", "code"),
    [
        ({"target": "/b/data"}, None),
        ({"target": "/a/meta/data"}, None),
        ({"target": "/c/data/data"}, "replace.inside_node"),
        ({"target": "/other/data"}, "replace.inside_node"),
        ({"target": "/ram/data"}, "replace.memory"),
        ({"target": "/b/absent/data"}, "replace.unwritable"),
        (metadata_to("/c/data/meta"), None),
        (metadata_to("/other/meta"), "replace.inside_node"),
        (metadata_to("/ram/meta"), "replace.memory"),
        (metadata_to("/b/absent/meta"), "replace.unwritable"),
        ({"data": "", **metadata_to("/full/meta")}, "replace.no_room"),
    ],
    ids=str,
)
def test_places_that_are_refused_even_with_force(host, plan, code):
    host.install("/other")
    text = host.install("/a/meta", "/a/data", "/c/data")
    assert refusal(host, text, force=True, **plan) == code


def test_metadata_does_not_move_to_a_listed_disk_that_is_unplugged(host):
    text = host.install("/a/meta", "/a/data", "/b/data")
    plan = {"target": "/b/data", **metadata_to("/b/meta")}
    assert refusal(host, text, **plan) is None
    host.files.remove(f"/b/data/{MARKER_NAME}")
    assert refusal(host, text, **plan) == "disk.job.bad_target"
    assert refusal(host, text, target="/b/data") is None, "the node checks that itself"


@pytest.mark.parametrize(
    ("metadata", "data", "is_missing", "code"),
    [
        ("/a/meta", "/ram/data", False, None),
        ("/ram/meta", "/a/data", False, "replace.memory"),
        ("/a/meta", "/ram/data", True, "replace.memory"),
        ("/ram/meta", "/a/data", True, None),
    ],
)
def test_only_files_in_memory_may_move_into_memory(host, metadata, data, is_missing, code):
    text = host.install(metadata, data, "/ram2/data")
    assert refusal(host, text, data=data, is_missing=is_missing, force=True) == code


@pytest.mark.parametrize(
    ("existing", "target", "code"),
    [
        ("/a/new/file", "/a/new/data", "replace.old_disk"),
        (f"/b/backup/{ROOT}", "/b/data", "replace.backup_disk"),
        (f"/b/node/{DATA}/{MARKER_NAME}", "/b/data", "replace.around_node"),
        (f"/b/node/{METADATA}/{METALOG}/file", "/b/data", "replace.around_node"),
    ],
)
def test_a_doubtful_folder_needs_force(host, existing, target, code):
    text = host.install("/a/meta", "/a/data")
    host.files.write(existing, "")
    assert refusal(host, text, target=target) == code
    assert refusal(host, text, target=target, force=True) is None


@pytest.mark.parametrize(
    ("old", "new", "has_backup", "code"),
    [
        pytest.param("/a", "/usb2", True, "replace.backup_disk", id="onto the backup's drive"),
        pytest.param("/a", "/usb2", False, None, id="the backup is gone"),
        pytest.param("/a", "/b", True, None, id="onto another drive"),
        pytest.param("/usb3", "/usb2", True, None, id="within the backup's drive"),
    ],
)
def test_files_do_not_join_their_backup_on_one_drive(host, old, new, has_backup, code):
    text = host.install("/c/meta", f"{old}/data")
    host.files.write(f"/c/meta/{FILE_NAME}", json.dumps({"/usb1/backup": "/usb1"}))
    host.files.write(f"/usb1/backup/{ROOT if has_backup else 'other'}", "")
    assert refusal(host, text, data=f"{old}/data", target=f"{new}/data") == code


def test_a_managed_disk_is_a_whole_disk_even_while_it_is_unplugged(host):
    text = host.install("/a/meta", "/srv/disk-0123abcd/node/data")
    plan = describe_disk(host, text, CONFIG, "/srv")
    assert (plan.disk, plan.is_whole_disk) == ("/srv/disk-0123abcd", True)


@pytest.mark.parametrize(("is_missing", "code"), [(False, None), (True, "replace.no_room")])
def test_the_room_for_a_removal_is_left_to_the_node_unless_the_disk_is_lost(
    host, monkeypatch, is_missing, code
):
    def check_room(*_, **__):
        raise no_room("/b/data", needed=2, free=1)

    monkeypatch.setattr(disk_checks, "check_room", check_room)
    text = host.install("/c/meta", "/a/data", "/b/data")
    assert refusal(host, text, is_missing=is_missing) == code


def test_a_directory_that_the_node_uses_already_is_not_examined_again(host, monkeypatch):
    monkeypatch.setattr(disk_checks, "write_and_read", lambda *_: pytest.fail("a test write"))
    text = host.install("/c/meta", "/srv/data", "/b/data")
    assert refusal(host, text, data="/srv/data", target="/b/data") is None


def test_the_working_directory_plays_no_part(host):
    text = host.install("/c/meta", "/a/data", "/b/data")
    host.working_directory = "/a"
    assert describe_disk(host, text, CONFIG, "/a").is_whole_disk
    host.working_directory = "/ram"
    assert refusal(host, text) is None
