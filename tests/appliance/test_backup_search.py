"""Tests how the wizard finds backups on a disk and judges where they can be restored."""

from __future__ import annotations

import pytest

from garage_lite.appliance.backup_search import DIRECTORIES_MAX, described, search
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.web.console.state.machine import DataLocation, FoundBackup
from garage_lite.web.console.wizard.restore import as_target


async def test_many_other_folders_do_not_hide_a_backup(tmp_path):
    for number in range(DIRECTORIES_MAX + 1):
        (tmp_path / f"album-{number}").mkdir()
    folder = tmp_path / "garage-lite-backups" / "node"
    folder.mkdir(parents=True)
    (folder / "garage-lite-backup").write_text("truncated")
    (found,) = await described(search(LocalFiles(), str(tmp_path)))
    assert found.path == str(folder) and "damaged" in found.problem


def test_unreadable_backup_folders_are_reported(tmp_path):
    class OnlyRoot(LocalFiles):
        def names(self, directory):
            if directory != str(tmp_path):
                raise PermissionError(13, "Permission denied")
            return ["garage-backup/", "garage-lite-backups/", "lost+found/"]

    found = {each.path.rpartition("/")[2]: each for each in search(OnlyRoot(), str(tmp_path))}
    assert {name: each.is_locked for name, each in found.items()} == {
        "garage-backup": False,
        "garage-lite-backups": True,
    }
    assert "Permission denied" in found["garage-backup"].problem


@pytest.mark.parametrize(
    ("place", "problem"),
    [
        (DataLocation("/a", 100, 200), ""),
        (DataLocation("/a", 99, 200), "small"),
        (DataLocation("/a", 100, 200, existing_node="ab"), "has_node"),
        (DataLocation("/a", 1, 200, problem="restoring"), ""),
        (DataLocation("/a", 100, 200, problem="readonly"), "readonly"),
    ],
)
def test_the_target_of_a_restore(place, problem):
    assert as_target(place, FoundBackup("/b", size=100)).problem == problem
