"""Tests that what other software puts into the node's directories is ignored and left in place."""

import errno
import os

import pytest

from garage_lite.config.volume import bucket_folders, foreign_names, prepare_volume
from garage_lite.core.disk.block.directories import is_unused
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.foreign import is_foreign, is_system_entry, remove_tree
from garage_lite.core.disk.lsm.snapshot import prune_snapshots
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.snapshots import PRUNED_NAME_PATTERN, snapshot_name
from tests.support.foreign_entries import litter

FILES = LocalFiles()


class RootOwned(LocalFiles):
    """Refuses to list or change `@eaDir`, as it does for an ordinary user on a NAS."""

    def names(self, directory):
        self._check(directory)
        return super().names(directory)

    def remove(self, path):
        self._check(os.path.dirname(path))
        super().remove(path)

    def _check(self, path):
        if "@eaDir" in path:
            raise PermissionError(errno.EACCES, "Permission denied", path)


def test_names():
    for name in ("@Recycle/", "#snapshot/", "lost+found/", "._a.json", "THUMBS.DB", ".nfs00a1"):
        assert is_system_entry(name) and is_foreign(name)
    assert all(map(is_system_entry, (".wdmc/", ".stfolder/", "aquota.user", "aquota.group")))
    for name in (".bashrc", "~$letter.docx"):  # a person's files
        assert is_foreign(name) and not is_system_entry(name)
    for name in ("manifest", "_.example.org.pem", "ab/", "recycle/", "-token"):
        assert not is_foreign(name)


def test_a_tree_is_removed_as_far_as_possible_and_links_are_not_followed(tmp_path):
    (tmp_path / "ours/inner").mkdir(parents=True)
    (tmp_path / "ours/inner/secret").touch()
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos/cat").touch()
    litter(tmp_path / "ours")
    for link in ("ours/link", "ours/#recycle/link"):
        (tmp_path / link).symlink_to(tmp_path / "photos")
    remove_tree(RootOwned(), str(tmp_path / "ours"))
    assert os.listdir(tmp_path / "ours/inner") == ["@eaDir"]
    remove_tree(FILES, str(tmp_path / "ours"))
    assert os.listdir(tmp_path) == ["photos"] and (tmp_path / "photos/cat").exists()


@pytest.mark.parametrize("files", [FILES, RootOwned()], ids=["readable", "unreadable"])
def test_pruning_snapshots(tmp_path, files):
    for name in ("1/manifest", "2/manifest", "3/manifest.new"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    foreign = [path for path in litter(tmp_path) if path.relative_to(tmp_path).parts[0] not in "13"]
    for _ in range(2):
        prune_snapshots(files, str(tmp_path), 1, "*", keep_oldest=False)
    assert [path.parent.name for path in tmp_path.glob("?/manifest*")] == ["2"]
    assert all(path.exists() for path in foreign)


def test_what_remains_of_a_snapshot_does_not_look_like_one(tmp_path, caplog):
    caplog.set_level("INFO")
    earlier, old, new = (snapshot_name(time) for time in range(3))
    for name in (earlier, old, new, "not ours"):
        (tmp_path / name / "@eaDir").mkdir(parents=True)
        (tmp_path / name / "@eaDir/index").touch()
    for name in (old, new):
        (tmp_path / name / "manifest").touch()
    for _ in range(2):
        prune_snapshots(RootOwned(), str(tmp_path), 1, PRUNED_NAME_PATTERN, keep_oldest=False)
    assert set(os.listdir(tmp_path)) == {f"{earlier}.deleted", f"{old}.deleted", new, "not ours"}
    assert caplog.text.count("another program's files") == 2
    prune_snapshots(FILES, str(tmp_path), 1, PRUNED_NAME_PATTERN, keep_oldest=False)
    assert set(os.listdir(tmp_path)) == {new, "not ours"}


async def test_job_records(tmp_path):
    jobs = JobFiles(FILES, str(tmp_path))
    await jobs.save("a", {"done": 1})
    (tmp_path / "b.json.new").touch()
    foreign = litter(tmp_path)
    assert await jobs.load() == {"a": {"done": 1}}
    assert all(path.exists() for path in foreign)


def test_an_empty_disk_stays_empty_and_a_used_one_used(tmp_path):
    litter(tmp_path)
    assert is_unused(FILES, str(tmp_path))
    (tmp_path / "packs").mkdir()
    assert not is_unused(FILES, str(tmp_path))


def test_a_volume(tmp_path):
    (tmp_path / "photos").mkdir()
    litter(tmp_path)
    (tmp_path / "#recycle/.minio.sys").mkdir()
    prepare_volume(str(tmp_path))
    assert foreign_names(str(tmp_path)) == bucket_folders(str(tmp_path)) == ["photos"]


def test_a_link_that_cannot_be_followed_does_not_stop_a_listing(tmp_path):
    (tmp_path / "#snapshot").symlink_to("#snapshot")
    assert FILES.names(str(tmp_path)) == ["#snapshot"]
