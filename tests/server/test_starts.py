"""Tests what a node says when a file lacks a permission, or a disk is missing or full."""

import asyncio
import errno
import os
import ssl
from dataclasses import replace
from types import SimpleNamespace

import pytest

from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.config.volume import prepare_volume
from garage_lite.core.block.markers import MARKER_NAME, DataDirectory, marker_text
from garage_lite.core.disk.block.jobs import storage_error
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.errors import ConfigError, DataDirError
from garage_lite.server.discovery import _tls
from garage_lite.server.main import _serve
from garage_lite.server.volumes import (
    check_directories,
    require_access,
    require_metadata,
    usable_directories,
)
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.http.tls import Certificate

FILES = LocalFiles()
PACK = "data/packs/0123456789abcdef.pack"
SPARE = "meta/metalog/spare-0000000000000005"
SSTABLE = "meta/metalog/segment-0000000000000001"


@pytest.fixture
def config(tmp_path):
    return load(prepare_volume(str(tmp_path)), GlobalFlags())


@pytest.fixture
def deny(tmp_path, monkeypatch):
    """Creates a file that this user, even root, can't open, or with `readable` can't write."""
    denied = {}
    real_access, real_open = os.access, os.open

    def refusal(path, to_write):
        number, readable = denied.get(str(path), (0, False))
        return number if to_write or not readable else 0

    def access(path, mode, **options):
        return not refusal(path, mode & os.W_OK) and real_access(path, mode, **options)

    def open_file(path, flags, *more, **options):
        if number := refusal(path, flags & os.O_RDWR):
            raise OSError(number, os.strerror(number), path)
        return real_open(path, flags, *more, **options)

    def add(name, number=errno.EACCES, readable=False):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(0o600)
        denied[str(path)] = number, readable
        return str(path)

    monkeypatch.setattr(os, "access", access)
    monkeypatch.setattr(os, "open", open_file)
    return add


@pytest.mark.parametrize("name", [PACK, SPARE, SSTABLE, "meta/metalog/manifest.copy", "data/3f"])
def test_a_start_names_a_data_file_without_permission(tmp_path, config, deny, monkeypatch, name):
    path, owner = deny(name), f"{os.geteuid()}:{os.getegid()}"
    monkeypatch.setattr(os, "geteuid", lambda: 4321)
    with pytest.raises(DataDirError) as raised:
        check_directories(FILES, config)
    assert f"1 of its files. For example, {path} has owner {owner}" in raised.value.message
    assert f"`chown -RH 4321:{os.getegid()} {tmp_path / name[:4]}`" in raised.value.message


def test_all_such_files_are_counted(tmp_path, config, deny):
    for name in (PACK, SPARE, SSTABLE):
        deny(name, readable=True)
    with pytest.raises(DataDirError, match=rf"2 of .*u\+rwX {tmp_path}/meta {tmp_path}/data`"):
        check_directories(FILES, config)


def test_what_does_not_prevent_a_start(tmp_path, config, deny, caplog):
    deny(PACK, readable=True)
    deny(SSTABLE, errno.EIO)
    deny(SPARE, errno.EROFS, readable=True)
    for name in ("data/packs/@eaDir", "data/notes", "meta/lost+found", "meta/metalog/notes"):
        deny(name)
    read_only = DataDirectory(f"{tmp_path}/data", read_only=True)
    check_directories(FILES, replace(config, data_dir=(read_only,)))
    assert not caplog.records


def test_packs_that_can_only_be_read_give_a_warning(config, deny, caplog):
    path = deny(PACK, readable=True)
    check_directories(FILES, config)
    (record,) = caplog.records
    assert "can only be read" in record.getMessage() and path in record.getMessage()


async def test_only_one_of_several_data_directories_may_be_unusable(tmp_path, config):
    (tmp_path / "link").symlink_to(tmp_path / "nowhere")
    dangling = DataDirectory(f"{tmp_path}/link")
    for listed, checked in (((*config.data_dir, dangling), config.data_dir), [(dangling,)] * 2):
        usable = await usable_directories(replace(config, data_dir=listed), DirectorySurvey())
        assert usable.data_dir == checked


def test_the_doctor_examines_single_files_and_needs_only_to_read(config, deny):
    deny(PACK, readable=True)
    path = deny(f"data/3f/00/{'3f00' * 16}.zst")
    with pytest.raises(DataDirError, match=f"1 of its files. For example, {path}"):
        require_access(config.metadata_dir, config.data_dir, to_write=False, all_blocks=True)


@pytest.mark.parametrize("name", ["meta/cluster_keys", "meta/mirrors/a.json"])
def test_other_files_give_a_warning(config, deny, caplog, name):
    path = deny(name)
    check_directories(FILES, replace(config, allow_world_readable_secrets=True))
    (record,) = caplog.records
    assert f"For example, {path} has owner" in record.getMessage()


def test_a_snapshot_directory_that_cannot_be_written(tmp_path, config, deny, caplog):
    (tmp_path / "shared").mkdir()
    path = deny("shared", readable=True)
    check_directories(FILES, replace(config, metadata_snapshots_dir=f"{path}/snapshots"))
    (record,) = caplog.records
    assert f"permission for {path}/snapshots: {path} has owner" in record.getMessage()


def test_a_block_error_names_the_file_without_permission():
    error = PermissionError(errno.EACCES, "Permission denied", "/a.pack")
    assert storage_error(error, "no block").message == "no block: /a.pack: Permission denied"


def test_a_start_without_the_metadata_disk_writes_nothing(tmp_path, config, monkeypatch):
    monkeypatch.setattr("garage_lite.server.main.install_signal_handlers", lambda: None)
    require_metadata(FILES, config)
    (tmp_path / "data").mkdir(exist_ok=True)
    marker = tmp_path / "data" / MARKER_NAME
    marker.write_text(marker_text(bytes(16), "ab" * 32))
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(DataDirError, match=f"Is the disk of {tmp_path}/meta mounted"):
        asyncio.run(_serve(config, False, None, None))
    assert sorted(tmp_path.rglob("*")) == before
    marker.write_text("")
    require_metadata(FILES, config)


def test_an_unreadable_tls_key_is_named(tmp_path, deny, monkeypatch):
    def refuse(*_, **__):
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", refuse)
    (tmp_path / "cert").touch()
    certificate, key = f"{tmp_path}/cert", deny("key")
    for load_pair in (Certificate, lambda *pair: _tls(None, *pair)):
        with pytest.raises(ConfigError, match=f"runs as user .* permission for {key}: .* Give"):
            load_pair(certificate, key)


def test_a_disk_without_inodes_is_not_called_damaged(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device", f"{tmp_path}/log")

    async def write():
        options = MetadataOptions(fsync=False, log_file_bytes=1 << 20)
        store = await MetadataStore.open(
            FILES, str(tmp_path), SystemClock(), SystemEntropy(), options
        )
        monkeypatch.setattr(store._wal, "write", refuse)
        try:
            await store.commit([(b"\x10\x00row", b"value")])
        finally:
            await store.close()
            monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_files=8, f_favail=0))

    with pytest.raises(DataDirError, match="no free inodes"), explaining(str(tmp_path)):
        asyncio.run(write())
