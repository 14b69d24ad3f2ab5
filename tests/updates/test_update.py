"""Tests updating a running single-file node process through its command line."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from garage_lite.updates.plan import UpdateRecord, UpdateStage, decode
from garage_lite.updates.program import installation_of
from selftest import family
from tests.support.process import has_ended
from tests.support.waiting import until
from tests.updates.programs import (
    HELD_TRIAL,
    NEW,
    OLD,
    QUICK,
    Changes,
    ProgramNode,
    make_program,
    make_update,
)

pytestmark = pytest.mark.timeout(600)
NEWEST = "0.3.0"
BROKEN: Changes = {
    "server/main.py": [("            notify_launcher()\n", "            sys.exit(3)\n")]
}
HANGING: Changes = {
    "server/main.py": [
        ("            notify_launcher()\n", "            await asyncio.sleep(1e6)\n")
    ]
}


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide a folder with all versions and their update files."""
    directory = tmp_path_factory.mktemp("release")
    make_program(directory / "old", OLD, HELD_TRIAL)
    make_update(make_program(directory / "new", NEW), NEW)
    make_update(make_program(directory / "newest", NEWEST), NEWEST)
    make_update(make_program(directory / "broken", NEW, {**QUICK, **BROKEN}), NEW)
    make_update(make_program(directory / "hanging", NEW, {**QUICK, **HANGING}), NEW)
    return directory


@pytest.fixture(name="node")
def node_of_old_version(tmp_path: Path, release: Path) -> Iterator[ProgramNode]:
    """Provide a running node of the old version."""
    found = ProgramNode(tmp_path)
    found.install(release / "old")
    with found.running(lay_out=False, stop=False):
        yield found


def beside(node: ProgramNode) -> set[str]:
    """Return the name suffixes of the files next to the program, excluding the program itself."""
    names = {path.name.removeprefix("garage-lite") for path in node.directory.glob("garage-lite*")}
    return names - {""}


def test_a_running_node_is_updated_again_and_again(node: ProgramNode, release: Path) -> None:
    process = node.process
    assert process is not None
    said = node.update(str(release / "new.update"))
    assert said.status == 0 and "Version 0.2.0 is running. Version 0.1.0 is kept as" in said.text, (
        said
    )
    assert node.running_version() == node.version() == NEW
    said = node.update(str(release / "newest.update"))
    assert said.status == 0 and "Version 0.3.0 is running. Version 0.2.0 is kept as" in said.text, (
        said
    )
    assert node.running_version() == node.version() == NEWEST
    assert process.poll() is None, "a service manager would have seen it end"
    assert beside(node) == {".old", f".update-{NEWEST}"}
    node.stop()
    node.start()
    assert node.running_version() == NEWEST
    assert "is installed already" in node.update(str(release / "newest.update")).text
    node.stop()


def test_a_download_beside_the_program_is_no_record(node: ProgramNode, release: Path) -> None:
    download = node.directory / "garage-lite.update"
    download.write_bytes(signed := (release / "new.update").read_bytes())
    node.stop()
    node.start()
    assert node.update(str(download)).status == 0 and node.running_version() == NEW
    assert "is damaged" not in node.log.read_text() and download.read_bytes() == signed
    node.stop()


def test_the_old_version_comes_back_where_the_new_one_ends(
    node: ProgramNode, release: Path
) -> None:
    said = node.update(str(release / "broken.update"))
    assert said.status == 1 and "version 0.2.0 failed to run: it exited during startup" in said.text
    assert node.running_version() == node.version() == OLD
    node.stop()


@pytest.mark.parametrize("outcome", ["has replaced 0.1.0", "rolled back to 0.1.0"])
def test_a_reload_does_not_end_a_trial(node: ProgramNode, release: Path, outcome: str) -> None:
    node.stop()
    node.hold_file.touch()
    assert node.update(str(release / "new.update")).status == 0
    node.start()
    assert node.process is not None and node.running_version() == NEW
    _, launcher, *_, child = family(node.process.pid)
    os.kill(launcher, signal.SIGHUP)
    if "rolled back" in outcome:
        os.kill(child, signal.SIGKILL)
    node.hold_file.unlink()
    until(lambda: outcome in node.log.read_text(), log=node.log_tail)
    assert node.running_version() == node.version() == (OLD if "rolled back" in outcome else NEW)
    assert "A signal ended the trial" not in node.log.read_text()
    node.stop()


def test_a_kill_ends_the_new_version_too(node: ProgramNode, release: Path) -> None:
    node.stop()
    node.hold_file.touch()
    assert node.update(str(release / "new.update")).status == 0
    node.start()
    assert node.running_version() == NEW
    new_version = family(node.process.pid)[-1]
    node.process.kill()
    until(lambda: has_ended(new_version), 30)
    node.kill()
    (node.directory / "garage-lite.update-state").write_bytes(bytes(512))
    node.start()
    assert node.running_version() == OLD
    assert "garage-lite.update-state is damaged; running 0.1.0" in node.log.read_text()
    node.stop()


def test_a_version_that_hangs_is_tried_twice_at_most(node: ProgramNode, release: Path) -> None:
    """The power fails in the middle of each trial start."""
    node.stop()
    said = node.update(str(release / "hanging.update"))
    assert said.status == 0 and "Version 0.2.0 will be tried at the next start" in said.text, said
    record = node.directory / "garage-lite.update-state"
    for tries in (1, 2):
        node.start()
        found = decode(record.read_bytes())
        assert found is not None and (found.stage, found.tries) == (UpdateStage.TRIED, tries)
        node.kill()
    node.start()
    assert node.running_version() == OLD
    found = decode(record.read_bytes())
    assert found is not None and found.stage is UpdateStage.FAILED
    assert "interrupted repeatedly; rolled back to 0.1.0" in node.log.read_text()
    node.stop()


def test_repeating_an_interrupted_command_makes_the_update_final(node, release):
    """Root's command replaces the program for a node that may not. Here it has ended too early."""
    node.stop()
    assert node.update(str(release / "new.update")).status == 0
    installation = installation_of(str(node.program))
    installation.write_record(UpdateRecord(NEW, by_command=True))
    node.start()
    until(lambda: installation.record().stage is UpdateStage.WORKS, log=node.log_tail)
    assert (node.running_version(), node.version()) == (NEW, OLD)
    repeated = node.update(str(release / "new.update"))
    assert repeated.status == 0 and "is already running" in repeated.text, repeated
    assert node.running_version() == node.version() == NEW and installation.record() is None


def test_a_folder_without_write_permission_is_named(release, tmp_path):
    program = shutil.copy2(release / "old", tmp_path / "garage-lite")
    unprivileged = ["setpriv", "--bounding-set=-dac_override"] if os.geteuid() == 0 else []
    command = [*unprivileged, program, "update", release / "new.update"]
    tmp_path.chmod(0o500)
    done = subprocess.run(command, capture_output=True, text=True)
    tmp_path.chmod(0o700)
    assert done.returncode == 1 and f"if that may write to {tmp_path}" in done.stderr, done
    assert list(tmp_path.iterdir()) == [program]


def test_what_is_not_right_changes_nothing(
    node: ProgramNode, release: Path, tmp_path: Path
) -> None:
    good = (release / "new.update").read_bytes()
    update = tmp_path / "given.update"
    cut, tampered, forged = (
        good[:-9],
        good[:-9] + b"#" + good[-8:],
        good.replace(NEW.encode(), b"0.9.9"),
    )
    for content, told in (
        (cut, "is incomplete"),
        (tampered, "does not match its signature"),
        (forged, "signature is not valid"),
        (b"\x7fELF" + bytes(1000), "not a Garage Lite update"),
        (good[:100], "or is incomplete"),
    ):
        update.write_bytes(content)
        said = node.update(str(update))
        assert said.status == 1 and told in said.text, said
    older = make_update(release / "old", "0.0.9")
    assert "0.0.9 is older than the installed 0.1.0" in node.update(str(older)).text
    assert "The update source must be" in node.update("http://example.org/").text
    assert not beside(node)
    assert node.running_version() == node.version() == OLD
    node.stop()
