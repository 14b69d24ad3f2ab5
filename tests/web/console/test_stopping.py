"""A process that stops finishes writing the console's files, unless their disk prevents it."""

import json
import signal

import pytest

from garage_lite.updates.program import RESTART_SIGNAL, START_AGAIN
from tests.release.nodes import ROOT, TreeNode, WizardNode, program
from tests.support.waiting import until
from tests.web.console.visitor import new_member

pytestmark = pytest.mark.tier("slow")

FAULTY_DISK = """
import errno, pathlib, time
from garage_lite.server import main
from garage_lite.web.console.auth import account, audit
main.installed_as = lambda: main.InstallKind.ONE_FILE
fault, replace_whole = pathlib.Path({path!r}), account.replace_whole
def write(*arguments):
    while fault.read_text() == "hung":
        time.sleep(0.05)
    if fault.read_text() == "full":
        raise OSError(errno.ENOSPC, "No space left on device")
    if fault.read_text() == "slow":
        time.sleep(0.7)
    replace_whole(*arguments)
account.replace_whole = audit.replace_whole = write
"""
"""Gives the console's writes the fault that a file names, and accepts the updater's signal."""


@pytest.fixture
def fault(tmp_path):
    (tmp_path / "fault").touch()
    return tmp_path / "fault"


@pytest.fixture(params=["server", "appliance"])
def box(request, tmp_path, fault):
    preamble = FAULTY_DISK.format(path=str(fault))
    if request.param == "server":
        box = TreeNode(tmp_path / "box", copies=1)
        box.preamble = preamble
        with box.running(stop=False):
            yield box
    else:
        box = WizardNode(tmp_path)
        box.program = program(ROOT, preamble)
        request.addfinalizer(box.kill)
        box.start()
        box.set_up(finish=True)
        yield box


def end_two_logins(box, fault, kind):
    """The administrator who ends them stays logged in."""
    admin = new_member(box, "boss", administrator=True)
    members = {name: new_member(box, name) for name in ("ann", "bob")}
    fault.write_text(kind)
    for name, member in members.items():
        admin.ask("POST", "/v2/EndAccountLogins", {"name": name})
        assert member.status == 401


def check_files(box):
    def stored(name):
        (path,) = box.directory.rglob(name)
        return json.loads(path.read_text())

    assert len(stored("sessions.json")) == 1
    ended = [each for each in stored("audit.json") if each["action"] == "EndAccountLogins"]
    assert [each["details"]["name"] for each in ended] == ["ann", "bob"]


@pytest.mark.parametrize(
    ("number", "status"),
    [(signal.SIGTERM, 0), (RESTART_SIGNAL, START_AGAIN)],
    ids=["stop", "update"],
)
def test_it_waits_for_a_slow_disk(box, fault, number, status):
    end_two_logins(box, fault, "hung")
    box.process.send_signal(number)
    until(lambda: "Stopping" in box.log.read_text())
    fault.write_text("slow")
    assert box.process.wait(30) == status
    check_files(box)


@pytest.mark.parametrize("box", ["server"], indirect=True)
def test_it_repeats_the_writes_that_a_full_disk_has_refused(box, fault):
    end_two_logins(box, fault, "full")
    until(lambda: box.log.read_text().count("sessions can't be saved") >= 2)
    fault.write_text("")
    box.stop()
    check_files(box)


@pytest.mark.parametrize(("kind", "last_line"), [("full", "Stopped"), ("hung", "exiting anyway")])
def test_it_ends_although_the_disk_takes_no_writes(box, fault, kind, last_line):
    end_two_logins(box, fault, kind)
    box.process.terminate()
    assert box.process.wait(15) == 0
    assert last_line in box.log.read_text().splitlines()[-1]
