"""Tests that a message is still translated after each record of its own has stored or sent it."""

import json
import os

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import Unavailable
from garage_lite.core.health import losses
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.text.message import said
from garage_lite.core.wire.mux import pack_error, unpack_error
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.services.alerts.state_files import StateFile
from garage_lite.services.backup.repository import root
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.friends.backend import cause_of
from garage_lite.updates import package, plan
from garage_lite.web.server_messages import translate_message
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService

MESSAGE = said(t"{'nas'} does not respond.")
FRENCH = "nas ne répond pas."


def french(message):
    return translate_message("fr", message).replace("\xa0", " ")


def stored_loss(*details, objects=()):
    loss = Loss(LossKind.ROWS_LOST, 1, details, objects)
    _, (found,) = losses.decode_copy(losses.encode_copy(1, losses.with_loss((), loss)))
    return found


def test_a_state_file(tmp_path):
    file = StateFile(LocalFiles(), str(tmp_path), "state.json")
    file.load()
    file.save(lambda: {"z": MESSAGE, "a": 1})
    assert french(file.load()["z"]) == FRENCH
    assert json.loads((tmp_path / "state.json").read_text()) == {"z": MESSAGE, "a": 1}


def test_the_problems_of_a_backup():
    summary = root.Summary(5, "attic", "0.7.0", 1, 2, 3, 4)
    generation = root.Generation(summary, [], 6, 7, problems=[MESSAGE], history={"sequence": 3})
    stored = root.Root("id", 3, root.Owner("node", "store"), Retention(), (generation,))
    found = root.open_root(root.parse_root(root.encode_root(stored, Keys(), os.urandom)), Keys())
    assert found == stored
    assert french(found.generations[0].problems[0]) == FRENCH


def test_the_details_of_a_loss():
    assert french(stored_loss(MESSAGE).details[0]) == FRENCH


def test_a_loss_keeps_the_names_of_its_objects_rather_than_its_templates():
    names = tuple(f"{number:062}" for number in range(1000))
    long = [said(t"{str(number) * 250} does not respond.") for number in range(4)]
    found = stored_loss(*long, objects=names)
    assert (found.objects, found.details) == (names, tuple(long))


def test_a_loss_whose_path_is_not_unicode_is_stored():
    assert stored_loss(said(t"{'/\udcff'} does not respond.")).details == ("/? does not respond.",)


def test_a_failed_update():
    record = plan.UpdateRecord("9.0.0", plan.UpdateStage.FAILED, why=MESSAGE)
    assert french(plan.decode(plan.encode(record)).why) == FRENCH


def test_a_package_that_was_rolled_back(tmp_path, monkeypatch):
    monkeypatch.setattr(package, "STATE_DIRECTORY", str(tmp_path))
    (tmp_path / "failed").write_text("9.0.0\nit was not ready in time: Starting\n")
    _, why = package.rolled_back(LocalFiles())
    assert why == "it was not ready in time: Starting"
    assert french(why) == "elle n’était pas prête à temps: Starting"


@pytest.mark.parametrize("number", [7, 10**30])
def test_an_error_of_another_node(number):
    sent = unpack_error(pack_error("Failed", said(t"{number} does not respond.")))
    assert french(sent.message) == f"{number} ne répond pas."


def test_a_friend_sends_only_text():
    assert french(cause_of(Unavailable(MESSAGE))) == FRENCH
    assert french(cause_of(unpack_error(pack_error("Failed", MESSAGE)))) == MESSAGE
    assert french(cause_of(Unavailable(said(t"{'\x1b'} does not respond.")))).startswith("\\x1b")


async def test_a_refusal_of_the_privileged_service(tmp_path):
    box = SimBox(SimDisk("sdb", file_system="ext4"))
    service = SimPrivilegedService(tmp_path / "sock", box, {os.getuid()})
    try:
        client = PrivilegedClient(service.path)
        (disk,) = await client.call("list_disks")
        with pytest.raises(Refused) as refused:
            await client.call("format_disk", disk=disk["id"], confirmation="")
    finally:
        service.close()
    assert french(refused.value.message).startswith("sdb contient des données")
