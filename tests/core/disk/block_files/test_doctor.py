"""Tests for the doctor on data directories after a power failure or bit rot."""

from __future__ import annotations

import pytest

from garage_lite.core.block.format import BlockName
from garage_lite.core.block.markers import MARKER_NAME, DataDirectory, decode_remembered
from garage_lite.core.disk.block.doctor import DirectoryCheck
from garage_lite.core.disk.block_files.doctor import FileCheck
from garage_lite.core.findings import Findings
from tests.core.block_world import CONTENTS, ONE, TWO, World, heard
from tests.core.blocks_on_disk import named
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run


def checked(files: SimFiles, values: dict[str, bytes]) -> tuple[FileCheck, Findings]:
    remembered = decode_remembered(values.get("data_directories"))
    directories = TWO if b"/two" in values.get("data_directories", b"") else ONE
    findings = Findings()
    wanted = [DataDirectory(path, capacity) for path, capacity in directories.items()]
    of_directories = DirectoryCheck(files, wanted, findings)
    of_directories.check_markers(remembered)
    of_directories.check_temporary()
    check = FileCheck(files, wanted, findings)
    check.walk(True, lambda count: None)
    return check, findings


@pytest.mark.tier("medium")
@pytest.mark.parametrize("seed", range(2))
def test_a_power_cut_at_any_moment_leaves_sound_blocks(seed: int) -> None:
    async def every_state() -> int:
        world = World.new(seed)
        await world.script()
        states = 0
        for crash in world.files.crashes(seed, variants=3):
            values, last = heard(crash.marks)
            acknowledged = {block for block, word in last.items() if word == "acked"}
            check, findings = checked(crash.files, values)
            assert findings.sound, (crash.kind, findings.reported)
            assert all(map(check.has, acknowledged)), crash.kind
            assert not crash.files.journal, "it only reads"
            states += 1
        return states

    assert run(every_state(), seed) > 500


async def stored() -> tuple[SimFiles, dict[str, bytes]]:
    world = World.new(9)
    await world.open(ONE)
    for plain in CONTENTS:
        await world.put(plain)
    return world.files, world.state.values


def test_rot_of_any_byte_of_a_block_is_found_and_set_aside() -> None:
    files, values = run(stored())
    block = named(CONTENTS[6])
    (path,) = (path for path in files.paths() if block.hex() in path)
    for byte in range(files.file_size(path)):
        files.rot(path, byte, byte % 8)
        check, findings = checked(files, values)
        files.rot(path, byte, byte % 8)
        if not findings.sound:
            assert [each.where for each in findings.reported] == [path]
            assert check.is_corrupt(block) and not check.has(block)
    files.rot(path, 0)
    check, findings = checked(files, values)
    assert not findings.sound and len(check.quarantine()) == 1
    assert path not in files.paths() and path + ".corrupted" in files.paths()
    check, findings = checked(files, values)
    assert findings.sound and check.is_corrupt(block)
    assert check.quarantine() == []


def test_strange_files_are_noted() -> None:
    files, values = run(stored())
    block = named(CONTENTS[0])
    leaf = BlockName(block).path_in("/one").rpartition("/")[0]
    files.do("create", f"{leaf}/holiday.jpg")
    check, findings = checked(files, values)
    assert findings.sound
    assert {each.where.rpartition("/")[2] for each in findings.reported} >= {"holiday.jpg"}
    assert check.counted == len(CONTENTS)


def test_a_block_in_a_wrong_folder_is_told() -> None:
    files, values = run(stored())
    path = next(path for path in files.paths() if named(CONTENTS[0]).hex() in path)
    files.make_directory("/one/00/00")
    files.rename(path, f"/one/00/00/{path.rpartition('/')[2]}")
    _, findings = checked(files, values)
    assert [each.text for each in findings.reported] == ["in the wrong folder"]


def test_a_disk_that_is_not_mounted_is_told_in_plain_words() -> None:
    files, values = run(stored())
    files.remove(f"/one/{MARKER_NAME}")
    _, findings = checked(files, values)
    assert any("mounted" in finding.text for finding in findings.reported)
    assert not findings.sound


def test_a_read_only_directory_stays_as_it_is() -> None:
    files, _ = run(stored())
    (path,) = (path for path in files.paths() if named(CONTENTS[6]).hex() in path)
    files.rot(path, 0)
    (directory,) = ONE
    check = FileCheck(files, [DataDirectory(directory, read_only=True)], Findings())
    check.walk(True, lambda count: None)
    assert list(check.corrupt) == [path]
    assert check.quarantine() == [] and path in files.paths()
