"""Tests that an error at a node's start names the path and the real cause."""

import errno
import fcntl
import os

import pytest

from garage_lite.config.secret_files import write_secret
from garage_lite.core.disk.fs.causes import check_directory, explaining
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.errors import CannotListen, DataDirError, DiskFull, StorageFailed


def lock(path):
    with locked(path):
        pass


def explained(action, *arguments, directory=""):
    with pytest.raises(DataDirError) as raised, explaining(directory):
        action(*arguments)
    return raised.value.message


def fail(error, cause=None):
    raise error from cause


@pytest.mark.parametrize("action", [lock, check_directory, lambda p: write_secret(f"{p}/s", "")])
@pytest.mark.parametrize("below", ["", "/a/b"])
def test_something_else_in_place_of_a_directory(tmp_path, action, below):
    (tmp_path / "file").touch()
    (tmp_path / "link").symlink_to("/nowhere/disk")
    (tmp_path / "loop").symlink_to("loop")
    for name, cause in (
        ("file", "is a file, but"),
        ("link", "is a symbolic link to /nowhere/disk"),
        ("loop", "is a symbolic link to loop"),
    ):
        message = explained(action, f"{tmp_path}/{name}{below}")
        assert message.startswith(f"{tmp_path}/{name} {cause}")
    assert sorted(os.listdir(tmp_path)) == ["file", "link", "loop"]


def test_a_missing_directory_is_no_error(tmp_path):
    check_directory(f"{tmp_path}/a/b")
    lock(f"{tmp_path}/a/b")
    assert (tmp_path / "a/b/lock").exists()


def test_a_directory_in_place_of_a_file(tmp_path):
    (tmp_path / "lock").mkdir()
    assert explained(lock, str(tmp_path)).startswith(f"{tmp_path}/lock is a directory")


def test_a_parent_without_permission_is_named_with_both_users(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "access", lambda path, *_, **__: path != str(tmp_path))
    message = explained(fail, PermissionError(errno.EACCES, "", f"{tmp_path}/new/meta"))
    user = f"{os.geteuid()}:{os.getegid()}"
    assert f"runs as user {user}" in message and f"{tmp_path} has owner {user}" in message


@pytest.mark.parametrize(
    ("error", "cause", "expected"),
    [
        (StorageFailed("x"), OSError(errno.EROFS, "", "/a/b"), "/a/b can't be written: / is on a"),
        (StorageFailed("x"), OSError(errno.EDQUOT, ""), "/meta can't be written: its disk is full"),
        (DiskFull("x"), None, "/meta can't be written: its disk is full"),
        (OSError(errno.EINVAL, "", "/a:b/c"), None, "/a:b/c can't be created"),
        (OSError(errno.ESTALE, "Stale handle", "/a"), None, "/a can't be used: Stale handle"),
    ],
)
def test_causes(error, cause, expected):
    assert explained(fail, error, cause, directory="/meta").startswith(expected)


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (StorageFailed("damaged"), OSError(errno.EIO, "", "/a")),
        (CannotListen("port 80"), OSError(errno.EACCES, "")),
    ],
)
def test_other_errors_are_unchanged(error, cause):
    with pytest.raises(type(error)) as raised, explaining("/meta"):
        fail(error, cause)
    assert raised.value is error


@pytest.mark.parametrize("number", [errno.ENOLCK, errno.EOPNOTSUPP, errno.ENOSYS])
def test_a_file_system_without_locks_is_not_another_node(tmp_path, monkeypatch, number):
    with monkeypatch.context() as patch:
        patch.setattr(fcntl, "flock", lambda *_: fail(OSError(number, os.strerror(number))))
        message = explained(lock, str(tmp_path))
    assert message.startswith(f"{tmp_path} can't be locked ({os.strerror(number)})")
    with locked(str(tmp_path)):
        assert explained(lock, str(tmp_path)).startswith("another node is running")


def test_an_immutable_mount_point_asks_for_its_disk(tmp_path):
    message = explained(fail, PermissionError(errno.EPERM, "", f"{tmp_path}/meta"))
    assert message.endswith(f"{tmp_path} is empty and write-protected. Is its disk mounted?")
