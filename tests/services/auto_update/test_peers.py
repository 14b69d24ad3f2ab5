"""Tests that no update takes a node out of its cluster."""

from unittest import mock

import pytest

from garage_lite import __version__
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.text.message import code_of
from garage_lite.updates import package
from garage_lite.updates.manifest import MANIFEST_NAME
from garage_lite.updates.peers import PeerVersion, peer_problem, readable_version
from tests.services.auto_update.box import release, serve
from tests.support.waiting import until_async
from tests.updates.programs import make_update

OLDER = "0.5"


def peer(version, name="attic", *, is_connected=True, has_role=True):
    return PeerVersion(name, version, is_connected, has_role)


@pytest.mark.parametrize(
    ("other", "said"),
    [
        (peer("1.9"), None),
        (peer("1.10"), None),
        (peer("3"), None),
        (peer("1.9", is_connected=False), None),
        (peer("1.9rc1"), "attic last reported 1.9rc1. Update that node, or remove it"),
        (peer("1.8", is_connected=False), "attic last reported 1.8"),
        (peer("1.8", has_role=False), "attic runs 1.8. Update that node first, or shut it down"),
        (peer(None), "the version of attic is unknown"),
        (peer(None, is_connected=False), "the version of attic is unknown"),
    ],
)
def test_every_peer_must_be_known_to_be_new_enough(other, said):
    problem = peer_problem([peer("1.9", "cellar"), other], "2.0", "1.9")
    assert problem is None if said is None else said in problem


@pytest.mark.parametrize("reported", [None, 7, "", "v2.1.0", "0.7.0+local", "9" * 5000])
def test_anything_but_a_version_is_unknown(reported):
    assert readable_version(reported) is None


async def test_it_waits_for_an_older_peer_and_alerts_after_an_hour(box):
    box.publish("99.0", since=__version__)
    box.peers = [peer(__version__, "cellar"), peer(OLDER)]
    status = await box.after()
    problem = status["available"]["peerProblem"]
    assert status["waitingFor"] == "old_peer" and f"attic last reported {OLDER}" in problem
    assert box.service.problem() is None, "the peer may be about to update by itself"
    assert not box.turns, "a node that asks for its turn holds the others back"
    await box.after(1)
    assert box.service.problem() == problem and not box.installed
    box.peers = [peer(__version__)]
    assert (await box.after())["available"]["peerProblem"] is None
    assert box.installed == ["99.0"] and "attic" not in (box.service.problem() or "")


async def test_a_restart_does_not_end_the_alert(box):
    box.publish("99.0", since=__version__)
    box.peers = [peer(OLDER)]
    await box.after()
    await box.after(1)
    listing = box.releases.files.pop(MANIFEST_NAME)
    await box.restart()
    await box.after()
    assert code_of(box.service.problem()) == "update.old_peer"
    box.releases.files[MANIFEST_NAME] = listing
    await box.after(1)
    assert code_of(box.service.problem()) == "update.old_peer"
    box.peers = []
    await box.after()
    assert box.service.problem() is None


async def test_install_now_waits_too_and_only_then_raises_an_alert(box):
    await box.service.change("notify", None)
    box.peers = [peer(None, is_connected=False)]
    await box.after()
    status = await box.after(2)
    assert "attic" in status["available"]["peerProblem"]
    assert status["waitingFor"] is box.service.problem() is None
    box.service.install("99.0")
    assert (await box.after())["waitingFor"] == "old_peer"
    await box.after(8)
    assert code_of(box.service.problem()) == "update.unknown_peer" and not box.installed
    box.peers = []
    await box.after()
    assert box.installed == ["99.0"]


async def test_a_peer_that_connects_during_the_download_stops_the_installation(box):
    def connect(*_):
        box.peers = [peer(OLDER, has_role=False)]

    box.publish("99.0", since=__version__)
    with mock.patch.object(package.StagedPackage, "complete", side_effect=connect) as downloaded:
        status = await box.after()
    assert downloaded.called and status["waitingFor"] == "old_peer" and not box.installed
    assert "failed" not in status


def serve_three_steps(box):
    steps = {"97.0": "0.4", "98.0": OLDER, "99.0": __version__}
    serve(box, *(release(box, version, since=since) for version, since in steps.items()))


@pytest.mark.parametrize(
    ("version", "step"), [("0.4", "97.0"), (OLDER, "98.0"), (__version__, "99.0")]
)
async def test_it_takes_the_newest_step_that_its_peers_accept(box, version, step):
    serve_three_steps(box)
    box.peers = [peer(None, is_connected=False)]  # The first check comes before the connections.
    await box.after()
    box.peers = [peer(version)]
    await box.after()
    assert box.installed == [step]


async def test_it_asks_a_peer_only_for_the_smallest_step(box):
    serve_three_steps(box)
    box.peers = [peer("0.3")]
    assert "Version 97.0 needs 0.4" in (await box.after())["available"]["peerProblem"]


async def test_a_request_keeps_its_version_when_the_peers_catch_up(box):
    await box.service.change("notify", None)
    serve_three_steps(box)
    box.peers = [peer("0.3")]
    await box.after()
    box.service.install("97.0")
    box.peers = [peer(__version__)]
    await box.after()
    assert box.installed == ["97.0"]


async def upload_update(box):
    content = make_update(box.directory / "new.deb", "99.0", since=__version__).read_bytes()
    await box.updater.upload(mock.AsyncMock(side_effect=[content, b""]))


async def test_a_file_is_refused_while_an_older_peer_is_connected(box):
    box.peers = [peer(OLDER)]
    with pytest.raises(UpdateRefused, match=f"attic runs {OLDER}"):
        await upload_update(box)
    assert not (box.directory / package.PACKAGE_FILE).exists()
    box.peers = []
    await upload_update(box)
    box.peers = [peer(OLDER)]
    with pytest.raises(UpdateRefused, match=f"attic runs {OLDER}"):
        await box.updater.start_install("99.0")
    assert (await box.updater.status())["ready"] == "99.0" and not box.installed


@pytest.mark.parametrize("other", [peer(OLDER, is_connected=False), peer(None)])
async def test_a_file_is_installed_if_the_peer_is_off_or_its_version_is_unknown(box, other):
    box.peers = [other]
    await upload_update(box)
    await box.updater.start_install("99.0")
    await until_async(lambda: not box.updater.lock.locked())
    assert box.installed == ["99.0"]
