"""Tests the modes of a node's secrets, and the warnings about its file systems."""

import errno
import os
import stat
from dataclasses import replace

import pytest

from garage_lite.config import embedded, load
from garage_lite.config.secret_files import GlobalFlags, write_secret
from garage_lite.config.volume import prepare_volume
from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.disk.fs.attributes import give_to
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ConfigError
from garage_lite.core.health.file_systems import Risk
from garage_lite.server.volumes import check_directories, file_system_warnings, warn_of_file_systems
from garage_lite.system import SystemEntropy
from garage_lite.updates.program import installation_of
from garage_lite.web.admin.handlers.durability import file_system_json, file_system_text
from tests.sim.harness.files import SimFiles

FILES = LocalFiles()
SECRET = "ab" * 32
OWN = ("meta/node_key", "meta/rpc_secret", "meta/mirrors/a.json", "meta/https/a.example.pem")
OTHERS = ("meta/node_key.pub", "meta/.DS_Store", "meta/notes.txt", "meta/mirrors/._a.json")


def refuse(number):
    def refusing(*_, **__):
        raise OSError(number, os.strerror(number))

    return refusing


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.fixture
def opened(tmp_path):
    """The configuration of a volume after `chmod -R 777`."""
    path = prepare_volume(str(tmp_path))
    for name in (*OWN, *OTHERS):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(SECRET)
    for each in tmp_path.rglob("*"):
        each.chmod(0o777)
    return load(path, GlobalFlags(rpc_secret_file=f"{tmp_path}/meta/rpc_secret"))


def test_only_the_nodes_own_secrets_are_made_private(tmp_path, opened):
    (tmp_path / "meta/console.json").symlink_to("notes.txt")
    check_directories(FILES, opened)
    assert {mode_of(tmp_path / name) for name in (*OWN, "garage.toml")} == {0o600}
    assert {mode_of(tmp_path / name) for name in OTHERS} == {0o777}


def test_snapshots_in_a_shared_directory_are_made_private(tmp_path, opened):
    shared = tmp_path / "shared"
    config = replace(opened, metadata_snapshots_dir=str(shared))
    check_directories(FILES, config)
    for name in ("renamed/manifest", "renamed/manifest.copy", "other/manifest", "other/cat.jpg"):
        (shared / name).parent.mkdir(parents=True, exist_ok=True)
        (shared / name).touch()
    folders = [shared, shared / "other", shared / "renamed"]
    for folder in folders:
        folder.chmod(0o777)
    check_directories(FILES, config)
    assert list(map(mode_of, folders)) == [0o777, 0o777, 0o700]


def test_a_restored_configuration_is_made_private(tmp_path, opened):
    (tmp_path / "garage.toml").write_text("# Written by `garage-lite backup restore`.\n")
    check_directories(FILES, opened)
    assert mode_of(tmp_path / "garage.toml") == 0o600


def test_a_fixed_owner_is_an_error_only_if_the_user_has_no_access(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "chown", refuse(errno.EPERM))
    give_to(str(tmp_path), os.geteuid(), -1)
    with pytest.raises(PermissionError):
        give_to(str(tmp_path), os.geteuid() + 1, -1)
    tmp_path.chmod(0o777)
    give_to(str(tmp_path), os.geteuid() + 1, -1)


def test_an_operator_can_keep_them_open(tmp_path, opened, caplog):
    check_directories(FILES, replace(opened, allow_world_readable_secrets=True))
    assert {mode_of(tmp_path / name) for name in OWN} == {0o777} and not caplog.records


@pytest.mark.parametrize("chmod", [refuse(errno.EPERM), lambda *_: None], ids=["fails", "ignored"])
def test_modes_that_stay_give_one_warning(tmp_path, opened, chmod, monkeypatch, caplog):
    monkeypatch.setattr(os, "fchmod", chmod)
    check_directories(FILES, opened)
    (record,) = caplog.records
    assert record.levelname == "WARNING" and f"{tmp_path}/meta/node_key" in record.getMessage()


def test_a_supplied_secret_is_still_refused(tmp_path, opened):
    with pytest.raises(ConfigError, match="GARAGE_ALLOW_WORLD_READABLE_SECRETS=true"):
        load(opened.source, GlobalFlags(rpc_secret_file=f"{tmp_path}/meta/notes.txt"))


def test_the_secret_of_a_node_without_a_configuration(tmp_path):
    environ, secret = {"XDG_DATA_HOME": str(tmp_path)}, tmp_path / "garage-lite/rpc_secret"
    first = embedded(environ, GlobalFlags(), SystemEntropy())
    secret.chmod(0o660)
    check_directories(FILES, second := embedded(environ, GlobalFlags(), SystemEntropy()))
    assert second.rpc_secret == first.rpc_secret and mode_of(secret) == 0o600


@pytest.mark.parametrize("number", [errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS])
def test_the_first_secret_is_kept_without_hard_links(tmp_path, monkeypatch, number):
    monkeypatch.setattr(os, "link", refuse(number))
    for text in ("first", "second"):
        write_secret(f"{tmp_path}/secret", text)
    assert os.listdir(tmp_path) == ["secret"] and (tmp_path / "secret").read_text() == "first\n"


def test_a_secret_that_cannot_be_written_leaves_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", refuse(errno.ENOSPC))
    with pytest.raises(ConfigError, match="No space left"):
        write_secret(f"{tmp_path}/secret", "text")
    assert os.listdir(tmp_path) == []


def test_an_update_replaces_the_program_without_hard_links(tmp_path, monkeypatch):
    program = tmp_path / "garage-lite"
    program.write_text("old")
    program.chmod(0o755)
    installation = installation_of(str(program))
    with open(installation.path("9.0.0"), "w") as file:
        file.write("new")
    monkeypatch.setattr(os, "link", refuse(errno.EPERM))
    installation.promote("9.0.0")
    assert (program.read_text(), mode_of(program)) == ("new", 0o755)
    assert FILES.file_size(installation.old) == 3


def test_a_directory_that_cannot_be_synced_works_with_a_warning(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", refuse(errno.EINVAL))
    replace_whole(FILES, str(tmp_path), "name", b"x")
    (warning,) = file_system_warnings(mounted("/", "ext4", "rw"), [str(tmp_path)])
    assert warning.risk is Risk.NO_FLUSH
    monkeypatch.setattr(os, "fsync", refuse(errno.EIO))
    with pytest.raises(OSError, match="Input/output"):
        FILES.sync_directory(str(tmp_path))


def mounted(point, kind, options):
    files = SimFiles()
    files.make_directory("/proc/self")
    lines = f"1 0 9:1 / / rw - xfs /dev/a rw\n2 1 9:2 / {point} rw shared:1 - {kind} b {options}\n"
    replace_whole(files, "/proc/self", "mountinfo", lines.encode())
    return files


@pytest.mark.parametrize(
    ("kind", "options", "name", "risk"),
    [
        ("exfat", "rw", "exFAT", Risk.NO_JOURNAL),
        ("vfat", "rw", "FAT", Risk.NO_JOURNAL),
        ("ntfs3", "rw", "NTFS", Risk.NO_JOURNAL),
        ("tmpfs", "rw", "tmpfs", Risk.MEMORY),
        ("overlay", "rw", "overlay", Risk.OVERLAY),
        ("nfs4", "rw,hard", "NFS", Risk.UNVERIFIED),
        ("fuse.rclone", "rw", "rclone", Risk.UNVERIFIED),
        ("cifs", "rw,nostrictsync", "SMB (nostrictsync)", Risk.NO_FLUSH),
        ("ext4", "rw,nobarrier", "ext4 (nobarrier)", Risk.NO_FLUSH),
    ],
)
def test_unsafe_file_systems(kind, options, name, risk):
    paths = ["/my disk/meta", "/my disk2/data", "/my disk"]
    (warning,) = file_system_warnings(mounted(r"/my\040disk", kind, options), paths)
    assert warning == (("/my disk/meta", "/my disk"), name, risk)
    assert f"/my disk/meta, /my disk is {name}" in file_system_text(file_system_json(warning))


@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs", "zfs", "f2fs"])
def test_safe_file_systems(kind):
    assert file_system_warnings(mounted("/disk", kind, "rw"), ["/disk/meta"]) == []


@pytest.mark.parametrize("task", ["<none>", "312", "0", None])
def test_ext4_warns_only_if_linux_says_that_it_has_no_journal(task, monkeypatch):
    files = mounted("/disk", "ext4", "rw")
    monkeypatch.setattr(files, "device", lambda path: os.makedev(9, 2))
    for path, text in (("dev/block/9:2/uevent", "DEVNAME=md2"), ("fs/ext4/md2/journal_task", task)):
        if text is not None:
            directory, name = os.path.split(f"/sys/{path}")
            files.make_directory(directory)
            replace_whole(files, directory, name, f"{text}\n".encode())
    texts = [
        file_system_text(file_system_json(each)) for each in file_system_warnings(files, ["/disk"])
    ]
    assert ["is ext4 without a journal" in text for text in texts] == [True] * (task == "<none>")


def test_the_disk_of_the_cluster_key_file_is_checked_too(tmp_path, opened):
    (usb := tmp_path / "usb").mkdir()
    config = replace(opened, cluster_key_file=f"{usb}/keys")
    (warning,) = warn_of_file_systems(mounted(usb, "exfat", "rw"), config)
    assert warning == ((str(usb),), "exFAT", Risk.NO_JOURNAL)
