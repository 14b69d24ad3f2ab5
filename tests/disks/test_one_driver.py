"""The console, the command on a box and the command for a server refuse and end alike."""

from __future__ import annotations

import asyncio
import json
from functools import partial
from html import escape
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from garage_lite import cli
from garage_lite.cli.remote import disk_appliance, disk_replace
from garage_lite.cli.remote.disk_jobs import job_of, outcome_lines
from garage_lite.cli.shell.context import CommandFailed
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.disk.moved_metadata import MOVED_NAME, UNFINISHED_NAME
from garage_lite.core.limits import MIB
from garage_lite.services.backup.repository.root import ROOT
from garage_lite.services.backup.sources.mounts import remember_mount
from garage_lite.web.console.wizard import replace_disk
from garage_lite.web.i18n import translate
from tests.appliance.failing_box import Box, contents
from tests.support.waiting import until_async

pytestmark = pytest.mark.tier("medium")


class Console:
    """Posts the console's forms to their handlers."""

    def __init__(self, box, monkeypatch, _):
        self.box = box
        monkeypatch.setattr(replace_disk, "set_up_machine", lambda ctx: ctx.machine)
        monkeypatch.setattr(replace_disk, "password_problem", AsyncMock(return_value=""))
        monkeypatch.setattr(replace_disk, "password_field", lambda _: "")
        monkeypatch.setattr(replace_disk.disks, "list_disks", AsyncMock(return_value=[]))
        monkeypatch.setattr(
            replace_disk, "document", lambda *parts, status=200, **_: (status, parts[2])
        )

    def _context(self, old, fields):
        machine = SimpleNamespace(disk_jobs=self.box.jobs, settings=self.box.settings)
        machine.locations = AsyncMock(return_value=[])
        return SimpleNamespace(
            request=SimpleNamespace(method="POST", query={"disk": str(old)}),
            console=SimpleNamespace(node=None, machine=machine),
            machine=machine,
            form=AsyncMock(return_value=fields),
            t=partial(translate, "en"),
            message=str,
            audited={},
        )

    async def ask(self, old, new, *flags):
        """Return whether the job was refused or has failed, and what was said."""
        values = {"gone": "yes", "force": str(new) or "yes"}
        fields = {"place": str(new)} | {k: v for k, v in values.items() if k in flags}
        handler = replace_disk.replace if new else replace_disk.remove
        if "accept-loss" in flags:
            await self.ask(old, new)
            handler, fields = replace_disk.retry, {"accept": "yes"}
        answer = await handler(self._context(old, fields))
        if isinstance(answer, tuple) and answer[0] == 400:
            return True, answer[1]
        await self.box.run()
        job = json.loads((await replace_disk.show_state(self._context(old, {}))).body)["job"]
        return job["state"] != "finished", " ".join(
            translate("en", key, path=path) for key, path in job["ending"]
        )

    def shown(self, text):
        return escape(text)


class BoxCommand:
    def __init__(self, box, monkeypatch, capsys):
        self.box, self._capsys = box, capsys
        for module in (disk_replace, disk_appliance):
            monkeypatch.setattr(module, "Host", lambda: box.host)
        monkeypatch.setattr(disk_appliance, "_PAUSE_SECONDS", 0.005)
        monkeypatch.setattr(disk_appliance, "ask_node", self._ask_node)

    async def _ask_node(self, _, call):
        if (answer := await self.box.call_node(call)) is None:
            raise CommandFailed("The node does not run.")
        return {"success": {"node": answer}, "error": {}}

    async def run(self, old, new, *flags):
        words = ["replace", old, new] if new else ["remove", old]
        words += [f"--{flag}" for flag in (*flags, "yes")]
        code = await asyncio.to_thread(
            cli.main, list(map(str, ["-c", self.box.config, "disk", *words]))
        )
        return bool(code), "".join(self._capsys.readouterr()).strip()

    async def ask(self, *request):
        with locked(str(self.box.config.parent)):
            async with self.box.jobs.running():
                return await self.run(*request)

    def shown(self, text):
        return text


class ServerCommand(BoxCommand):
    async def ask(self, old, new, *flags):
        is_refused, said = await self.run(old, new, *flags)
        if "Next, start the node" not in said:
            return is_refused, said
        return await self.run(f"{self.box.old}/data", f"{new}/data", *flags)


@pytest.fixture(params=[Console, BoxCommand, ServerCommand])
def owner(request, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("garage_lite.appliance.disk_job.POLL_SECONDS", 0.004)
    monkeypatch.setattr("garage_lite.appliance.metadata_copy.pause", bool)
    return request.param(Box(tmp_path), monkeypatch, capsys)


def create(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("content")


def system_folder(box):
    box.host.mount_point = lambda path: str(box.old.parent) if "old" in path[-40:] else "/"
    (box.root / "bare").mkdir()
    return {"new": box.root / "bare"}


def old_disk_folder(box):
    (box.old.parent / "beside").mkdir()
    return {"new": box.old.parent / "beside"}


def other_bytes(box):
    def opened(path, mode, open=box.files.open):
        file = open(path, mode)
        if path.startswith(str(box.new)):
            file.read_at = lambda *_: b""
        return file

    box.files.open = opened


def in_memory(box):
    (box.root / "memory").mkdir()
    mounts = f"1 1 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:9 / {box.root}/memory rw - tmpfs none rw"
    box.show_mounts(mounts)
    return {"new": box.root / "memory"}


def own_backup_nearby(box):
    """The backup is too deep for the search, and on another partition of the new disk."""
    create(box.root / "usb/a/b/c" / ROOT)
    remember_mount(box.host, f"{box.old}/meta", f"{box.root}/usb/a/b/c", f"{box.root}/usb")
    box.show_mounts(
        f"1 1 0:7 / {box.new.parent} rw - zfs tank/new rw\n"
        f"2 1 0:8 / {box.root}/usb rw - zfs tank/usb rw"
    )


def inside_node(name, new):
    def arrange(box):
        create(box.new / name)
        (box.new / new).mkdir(exist_ok=True)
        return {"new": box.new / new}

    return arrange


def little_room(box):
    """The metadata fits with its spare 64 MiB, and so would the data, but not both."""
    (box.old / "data/packs/1").write_bytes(bytes(2 * MIB))
    create(box.old / "data/00/01/block")
    box.files.free_bytes, box.files.total_bytes = lambda _: 74 * MIB, lambda _: 100 * MIB


DOUBTS = {
    "which holds another node's files.": lambda box: create(box.new / "b/data" / MARKER_NAME),
    "usb/a/b/c. If that disk failed": own_backup_nearby,
    "is an empty folder on the system disk. Is the new disk mounted there?": system_folder,
    "Name a folder on the new disk.": old_disk_folder,
    "you would lose both the files and that backup.": lambda box: create(box.new / ROOT),
}
REFUSALS = DOUBTS | {
    "The node has no other disk that can take the data.": lambda _: {"new": ""},
    "does not name one of this node's directories": lambda box: {"old": box.new},
    "is where the data is now.": lambda box: {"new": box.old / "data/packs"},
    "already holds files.": lambda box: create(box.new / "meta/node_key"),
    "has too little free space": lambda box: setattr(box.new_disk, "is_full", True),
    "are needed, and 77.6 MB are free": little_room,
    "is in memory": in_memory,
    "meta, which holds a node's files.": inside_node("meta/metalog/1", "meta"),
    "data, which holds a node's files.": inside_node(f"data/{MARKER_NAME}", "data/packs"),
    "can't be written to: Read-only": lambda box: setattr(box.new_disk, "is_read_only", True),
    "its disk is faulty.": other_bytes,
    "The node's metadata is not at": lambda box: (box.old / "meta/metalog").rmdir(),
    "is out of date": lambda box: create(box.old / "meta" / MOVED_NAME),
    "can't be read. Connect it, or": lambda box: (box.old / "data" / MARKER_NAME).unlink(),
    "or confirm that it is gone.": lambda box: box.states.update(
        {f"{box.old}/data": "not_responding"}
    ),
    "is not gone. Remove it normally": lambda _: {"flags": ["gone"]},
}


def request_for(box, arrange):
    asked = {"old": box.old, "new": box.new, "flags": []} | (arrange(box) or {})
    return asked["old"], asked["new"], *asked["flags"]


@pytest.mark.parametrize("why", REFUSALS)
async def test_a_refusal_changes_nothing(owner, why) -> None:
    request = request_for(owner.box, REFUSALS[why])
    before = contents(owner.box.root)
    is_refused, said = await owner.ask(*request)
    assert is_refused and owner.shown(why) in said, said
    assert contents(owner.box.root) == before and not owner.box.reports
    assert ("--force" in said or 'name="force"' in said) == (why in DOUBTS)


@pytest.mark.parametrize("why", DOUBTS)
async def test_the_owner_can_overrule_a_doubt(owner, why) -> None:
    old, new = request_for(owner.box, DOUBTS[why])
    has_failed, said = await owner.ask(old, new, "force")
    assert not has_failed and owner.box.paths()[1] == [f"{new}/data"], said


async def test_a_node_in_memory_may_move_to_memory(owner) -> None:
    owner.box.show_mounts("1 1 0:9 / / rw - tmpfs none rw")
    has_failed, said = await owner.ask(owner.box.old, owner.box.new)
    assert not has_failed, said


@pytest.mark.parametrize("owner", [Console, BoxCommand], indirect=True)
async def test_a_removal_onto_the_disk_of_a_backup_needs_consent(owner) -> None:
    box = owner.box
    await box.settings.add_data_directory(str(box.new))
    create(box.new / "data" / MARKER_NAME)
    own_backup_nearby(box)
    before = contents(box.root)
    is_refused, said = await owner.ask(box.old, "")
    assert is_refused and "you would lose both" in said and contents(box.root) == before
    assert "--force" in said or 'name="force"' in said
    assert not (await owner.ask(box.old, "", "force"))[0]


@pytest.mark.parametrize("owner", [BoxCommand, ServerCommand], indirect=True)
async def test_a_stopped_node_refuses_at_once_what_it_would_refuse_later(owner) -> None:
    box, owner.box.is_up = owner.box, False
    before = contents(box.root)
    assert "is not gone" in (await owner.ask(box.old, box.new, "gone"))[1]
    assert contents(box.root) == before
    await box.settings.add_data_directory(str(box.new))
    (box.new / "data" / MARKER_NAME).unlink(missing_ok=True)
    before = contents(box.root)
    assert "can't take the data" in (await owner.ask(box.old, box.new))[1]
    assert contents(box.root) == before


@pytest.mark.parametrize("owner", [Console, BoxCommand], indirect=True)
async def test_the_system_disk_that_a_box_offers_needs_no_confirmation(owner) -> None:
    system_folder(box := owner.box)
    (offered := box.config.parent / "storage").mkdir()
    has_failed, said = await owner.ask(box.old, offered)
    assert not has_failed and box.paths()[1] == [f"{offered}/data"], said


@pytest.mark.parametrize(
    ("state", "first"),
    [
        ("finished", "The box no longer uses /a/data. It copied 2 B."),
        ("canceled", "Emptying /a/data was canceled."),
        ("failed", "Emptying /a/data failed: No."),
    ],
)
def test_a_report_begins_with_its_disk_as_in_the_releases(state, first) -> None:
    counts = {"bytesDone": 2, "unreadableBlocks": 0, "lostFileCount": 0}
    error = "No." if state == "failed" else None
    report = {"path": "/a/data", "state": state, "error": error, "gone": False, "stillUsed": []}
    assert outcome_lines(job_of(report | counts))[0] == first


@pytest.mark.parametrize("owner", [Console, BoxCommand], indirect=True)
async def test_a_box_runs_one_job_at_a_time(owner) -> None:
    box = owner.box
    added, box.outcome = await box.add_disk("added"), "running"
    await box.jobs.request(await box.jobs.plan(str(added)))
    is_refused, said = await owner.ask(box.old, box.new)
    assert is_refused and "Another disk job or a repair is running." in said


def reporting(**details):
    return lambda box: box.details.update(details)


def still_used(role):
    return reporting(stillUsed=[{"role": role, "path": "/x"}], canUnplug=False)


def gone(box):
    box.states[f"{box.old}/data"] = "missing"
    return {"flags": ["gone"]}


def bad_sector(*flags):
    def arrange(box):
        box.old_disk.bad_bytes.add((f"{box.old}/meta/https/settings.json", 0))
        return {"flags": flags}

    return arrange


def config_on_old_disk(box):
    (box.old.parent / "card").mkdir()
    box.config = box.config.rename(box.old.parent / "card/garage.toml")
    box.settings.path = str(box.config)
    box.boot()


KEPT = "so keep all of its disks connected."
KEEP = "Keep the old disk, and do not erase it."
ENDINGS = {
    "free": (lambda _: None, "once you have unmounted it. Its old data is still on it."),
    "metadata": (still_used("metadata"), "Run garage-lite disk remove for that on its box."),
    "data": (still_used("data"), "it also holds the data directory /x. Remove that too."),
    "backup": (still_used("backup"), "holds the backup in /x. Choose another destination."),
    "config": (config_on_old_disk, "Move that file, and start Garage Lite with its new path."),
    "gone": (gone, "The box no longer uses {old}/data."),
    "copies away": (reporting(error="A disk is away.", canUnplug=False), KEEP),
    "lost metadata": (bad_sector("accept-loss"), KEEP),
    "failed copy": (bad_sector(), KEPT),
    "failed": (lambda box: vars(box).update(outcome="failed", details={"error": "No."}), KEPT),
    "canceled": (lambda box: setattr(box, "outcome", "canceled"), KEPT),
}


@pytest.mark.parametrize("name", ENDINGS)
async def test_the_last_sentence(owner, name) -> None:
    (arrange, last), box = ENDINGS[name], owner.box
    box.release_disk = AsyncMock(return_value=False)  # The box has not mounted the old disk.
    has_failed, said = await owner.ask(*request_for(box, arrange))
    assert said.endswith(last.format(old=box.old)), said
    assert ("can be unplugged" in said) == (name == "free")
    is_lossy = name == "lost metadata" and not isinstance(owner, Console)  # the exit code
    assert has_failed == (last == KEPT or is_lossy)


@pytest.mark.parametrize("owner", [Console, BoxCommand], indirect=True)
async def test_a_disk_that_the_box_has_unmounted_can_be_unplugged(owner) -> None:
    _, said = await owner.ask(owner.box.old, owner.box.new)
    assert said.endswith("The disk can be unplugged. Its old data is still on it.")


@pytest.mark.parametrize("owner", [BoxCommand], indirect=True)
async def test_going_back_ends_with_the_sentence_of_the_console(owner, capsys) -> None:
    box = owner.box
    await box.replace()
    box.is_up = False
    words = ["-c", str(box.config), "disk", "cancel", str(box.old), "--go-back", "--yes"]
    async with box.jobs.running():
        assert await asyncio.to_thread(cli.main, words) == 0
    ((key, path),) = box.jobs.job.ending
    assert capsys.readouterr().out.strip() == translate("en", key, path=path)
    assert "has gone back" in translate("en", key, path=path)


@pytest.mark.parametrize("owner", [ServerCommand], indirect=True)
async def test_the_command_leaves_a_job_that_continues_on_the_server(owner) -> None:
    box, owner.box.outcome = owner.box, "running"
    has_failed, said = await owner.ask(box.old, box.new, "no-wait")
    assert not has_failed and "Run this command again" in said
    box.reports.clear()
    following = asyncio.ensure_future(owner.run(f"{box.old}/data", box.new))
    try:
        await until_async(lambda: box.reports)
    finally:
        box.is_up = False
    has_failed, said = await following
    assert has_failed and "The job continues when the node runs" in said
    assert len(box.paths()[1]) == 2


@pytest.mark.parametrize("owner", [ServerCommand], indirect=True)
async def test_a_command_leaves_the_copy_that_another_one_is_making(owner, monkeypatch) -> None:
    box = owner.box
    monkeypatch.setattr(disk_replace, "is_locked", lambda _: False)  # Both have begun at once.
    for name in (UNFINISHED_NAME, "rpc_secret"):
        create(box.new / "meta" / name)
    before = contents(box.root)
    with locked(f"{box.old}/meta"):
        has_failed, said = await owner.ask(box.old, box.new)
    assert has_failed and contents(box.root) == before, said


@pytest.mark.parametrize("owner", [ServerCommand], indirect=True)
async def test_a_failed_copy_leaves_nothing_for_the_command_either(owner) -> None:
    request = request_for(owner.box, bad_sector())
    before = contents(owner.box.root)
    _, said = await owner.ask(*request)
    assert "add --accept-loss" in said and contents(owner.box.root) == before
