"""Tests the restarts for system updates and their problems, with a fake clock and fake peers."""

import asyncio
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.health.conditions import conditions
from garage_lite.core.health.events import HealthEvent, Transition, _adds_news
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.workers.runtime.job import Job
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.privileged.protocol import Refused
from garage_lite.services.auto_update.rules import Wait
from garage_lite.services.auto_update.updater import Updater
from garage_lite.services.system_update import rules, service, support
from garage_lite.system import SystemEntropy
from garage_lite.updates import package
from garage_lite.updates.settings import UpdateSettings, change_utc_offset, save_settings
from garage_lite.web.admin.handlers.event_messages import message_of
from garage_lite.web.server_messages import translate_message
from tests.core.health.services import observing
from tests.services.system_update.system import NEW, NEWER, OLD, System

HOUR, DAY = 3600, 86_400


def seconds(day):
    return int(datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp())


class Box(System):
    """It is also its own clock. It has been on for a day, and it is 03:00 UTC."""

    def __init__(self, root):
        super().__init__(root)
        self.now_s, self.uptime_s = seconds("2027-01-01T03:00"), DAY
        self.is_sane, self.is_busy, self.restarts, self.refusal = True, False, 0, None
        self.cluster_wait, self.peers = None, []
        self.runner = WorkerRunner(self, lambda: self.is_sane)
        self.node = SimpleNamespace(workers=self)
        self.updater = Updater(LocalFiles(), str(root), self, None, lambda: False, list)
        change_utc_offset(LocalFiles(), str(root), 0)
        self.start()

    def start(self):
        node, busy = lambda: self.node, lambda: self.is_busy
        self.service = service.SystemUpdates(
            self.updater, self, SystemEntropy(), self, node, busy, str(self.root)
        )
        self.service._kernel = OLD

    def now_ms(self):
        return self.now_s * 1000

    def now_us(self):
        return self.now_s * 1_000_000

    def monotonic_us(self):
        return self.uptime_s * 1_000_000

    async def call(self, operation):
        assert operation == "restart_box" and self.updater.lock.locked()
        if self.refusal:
            raise Refused("failed", self.refusal)
        self.restarts += 1

    async def reason_to_wait(self, node, version, judge_peers):
        assert self.updater.lock.locked(), "the peers must see the update first"
        return self.cluster_wait or judge_peers(self.peers)

    async def after(self, passed_s=0):
        """Take a step, and return what the restart waits for, or "restarted"."""
        self.now_s, self.uptime_s = self.now_s + passed_s, self.uptime_s + passed_s
        before = self.restarts
        await self.service.step()
        status = await self.service.status()
        return "restarted" if self.restarts > before else status["restartWaitingFor"]

    async def problems(self, passed_s=0):
        """Return the details by topic. Each must make an alert in both languages."""
        await self.after(passed_s)
        found = conditions(observing(system_updates=self.service))
        for each in found:
            for turn in (Transition.BEGUN, Transition.ENDED):
                assert all(message_of(HealthEvent(0, turn, each), to, "") for to in ("en", "fr"))
        return {each.topic: {n: v for n, v in each.detail.items() if n != "name"} for each in found}


@pytest.fixture
def box(tmp_path, monkeypatch):
    found = Box(tmp_path)
    monkeypatch.setattr(service, "reason_to_wait", found.reason_to_wait)
    monkeypatch.setattr(service, "SHUTDOWN_SECONDS", 0)
    monkeypatch.setattr(package, "STATE_DIRECTORY", str(tmp_path))
    return found


async def test_it_restarts_at_the_owners_night_in_its_turn(box):
    assert await box.after() is None
    box.install(NEW)
    change_utc_offset(LocalFiles(), str(box.root), -300)
    assert await box.after() == "night"
    box.cluster_wait = Wait.BACKUP
    assert await box.after(4 * HOUR) == "backup"
    box.cluster_wait = None
    assert await box.after(3 * HOUR) == "night"
    assert (await box.service.status())["lastRestartAttempt"] == rules.REASONS[Wait.BACKUP]
    assert await box.after(21 * HOUR) == "restarted"


@pytest.mark.parametrize(
    "peer",
    [
        {"utcOffsetMinutes": -300},
        {"utcOffsetMinutes": None, "system": {"nightUtcOffsetMinutes": -300}},
    ],
)
async def test_an_added_box_takes_the_night_from_the_other_nodes(box, monkeypatch, peer):
    responses = [{"utcOffsetMinutes": None, "system": {"nightUtcOffsetMinutes": 0}}, peer]

    async def ask_peers(node, peers):
        assert peers == ["b", "c"]
        return responses, []

    monkeypatch.setattr(service, "ask_peers", ask_peers)
    box.node.up, box.node.facts = {"a", "b", "c"}, SimpleNamespace(node="a")
    save_settings(LocalFiles(), str(box.root), UpdateSettings("off", None))
    box.install(NEW)
    assert await box.after() == "night"
    responses.clear()  # An outage of the others changes nothing.
    assert await box.after(HOUR) == "night"
    assert await box.after(4 * HOUR) == "restarted"


async def test_a_restart_that_is_wanted_again_at_once_does_not_loop(box):
    box.install(NEW)
    box.now_s, box.uptime_s = seconds("2027-01-01T02:00"), 60
    box.start()
    assert [await box.after(each) for each in (0, 3 * HOUR - 1, 1)] == ["started"] * 2 + ["night"]


async def test_a_wrong_clock_puts_it_off_for_three_days(box):
    box.install(NEW)
    box.is_sane = False
    assert [await box.after(each * DAY) for each in (0, 2, 1)] == ["clock", "clock", "restarted"]


@pytest.mark.parametrize("in_node", [True, False])
async def test_a_job_puts_it_off_for_three_days(box, in_node):
    box.install(NEW)
    box.is_busy = not in_node
    for delays in (in_node, False):
        box.runner.start_job(Job("Job", asyncio.Event().wait, None, delays_restart=delays))
    assert [await box.after(each * DAY) for each in (0, 2, 1)] == ["job", "job", "restarted"]
    await box.runner.stop()


async def test_it_interrupts_no_installation_and_no_trial(box):
    box.install(NEW)
    for name in ("run/garage-lite-image/installing-repair", "trial"):
        sign = box.write(name)
        assert await box.after() == "installing"
        sign.unlink()
    async with box.updater.lock:
        assert await box.after() == "installing"
    box.record("boot", on_trial=True)
    assert await box.after() == "installing"


async def test_a_kernel_that_failed_elsewhere_waits_for_a_later_one(box):
    failed = {"failedKernel": NEW.replace("amd64", "arm64"), "jobRunning": False}
    box.peers = [{}, {"system": None}, {"system": failed}]
    box.install(NEW)
    assert await box.after() == "failed_elsewhere"
    box.install(NEWER)
    failed["jobRunning"] = True
    assert await box.after() == "job"
    failed["jobRunning"] = False
    assert await box.after() == "restarted"


@pytest.mark.parametrize("has_started", [True, False])
async def test_a_box_that_has_tried_that_kernel_is_not_held_back(box, has_started):
    box.peers = [{"system": {"failedKernel": NEW, "jobRunning": False}}]
    box.install(NEW)
    if has_started:
        box.service._kernel = NEW
    else:
        box.fail(NEW)
    assert await box.after() == "restarted"


async def test_a_box_without_a_node_restarts_and_tells_the_daily_run_so(box):
    box.install(NEW)
    box.node, box.cluster_wait = None, Wait.UNHEALTHY
    (box.root / "updates.json").write_text("damaged")
    box.service._utc_offset_ms = lambda: 0
    assert await box.after() == "started" and not (box.root / service.MARKER).exists()
    assert await box.after(HOUR) == "restarted" and (box.root / service.MARKER).exists()


async def test_a_restart_that_waits_for_a_week_is_a_problem_that_outlasts_the_process(box):
    box.install(NEW)
    box.write("run/garage-lite-image/restart-wanted", f"{DAY}\n")
    box.refusal = "no bus"
    assert not await box.problems(6 * DAY)
    box.start()
    reason = "The box could not be restarted: no bus"
    assert await box.problems(DAY) == {"restart_overdue": {"reason": reason}}
    box.refusal = None
    assert [await box.after(each) for each in (60, HOUR)] == ["night", "restarted"]


async def test_a_week_of_failed_runs_is_a_problem_but_months_without_power_are_not(box):
    long_ago = box.now_s - 200 * DAY
    box.record("updates", ran_at=long_ago, checked_at=long_ago, updated_at=None, failures=0)
    box.uptime_s = 60
    box.start()
    assert not await box.problems(HOUR)
    box.write("run/garage-lite-image/last-run", "3700\n")
    for failures in (1, 6, 7):
        box.record(
            "updates", ran_at=box.now_s, checked_at=long_ago, failures=failures, error="lists"
        )
        assert list(await box.problems(DAY)) == ["system_outdated"] * (failures == 7)
    status = await box.service.status()
    assert status["checkedAt"].startswith("2026-06-15") and status["updatedAt"] is None
    assert "lists could not be fetched" in status["error"]


@pytest.mark.parametrize(("last_run", "days"), [(None, 7), ("this start", 7), ("long ago", 0)])
async def test_a_daily_run_that_does_not_happen_is_a_problem(box, last_run, days):
    if last_run == "this start":
        box.write("run/garage-lite-image/last-run", f"{DAY}\n")
    if days:
        assert not await box.problems(days * DAY - 1)
    else:
        box.record("updates", ran_at=box.now_s - 7 * DAY)
    assert await box.problems(1) == {"system_outdated": {"reason": rules.NOT_RUNNING}}


async def test_a_kernel_that_failed_or_is_not_in_place_is_a_problem(box):
    box.record("boot", on_trial=False, failed={"kernel": NEW, "at": 1}, problem="It is full.")
    expected = {"kernel_failed": {"version": NEW}, "kernel_not_ready": {"reason": "It is full."}}
    assert await box.problems() == expected


@pytest.mark.parametrize(
    "text", ["", "[]", "\0\0", '{"failed": 1, "checked_at": 1e99, "error": 2}']
)
async def test_damaged_files_count_as_empty(box, text):
    for name in ("updates", "boot"):
        box.write(f"var/lib/garage-lite-image/{name}.json", text)
    box.write("usr/share/distro-info/debian.csv", text)
    box.write("run/garage-lite-image/last-run", text)
    assert not await box.problems()


async def test_the_end_of_support_is_announced_a_year_before_and_when_it_has_come(box):
    found = []
    for day in ("2029-06-29", "2029-06-30", "2030-06-30", "2030-07-01"):
        box.now_s = seconds(day)
        found.append(list(await box.problems()))
    assert found == [[], ["system_support"], ["system_support"], ["system_unsupported"]]
    [(kind, detail)] = [each for each in box.service.problems().items() if each[1]]
    assert detail == {"version": "13", "until": "2030-06-30", "hasEnded": True}
    ended, ending = (HealthCondition(kind, "a", each) for each in (detail, {"hasEnded": False}))
    assert _adds_news(ended, ending) and not _adds_news(ended, ended)
    box.is_sane = False
    assert not await box.problems()


@pytest.mark.parametrize(
    ("name", "text", "until"),
    [
        ("x_dists_trixie-security_InRelease", "Architectures: amd64 armhf\n", "2030-06-30"),
        ("x_dists_trixie-security_InRelease", "Architectures: amd64 arm64\n", "2028-08-09"),
        ("x_dists_trixie-security_InRelease", "Architectures: amd6", "2030-06-30"),
        (support.BACKPORTS, "Package: src:linux\n", "2028-08-09"),
        ("etc/os-release", "VERSION_CODENAME=forky\n", None),
    ],
)
def test_long_term_support_does_not_cover_every_box(box, name, text, until):
    box.write(name if "/" in name else f"var/lib/apt/lists/{name}", text)
    found = support.read_support(LocalFiles(), str(box.root), "armhf")
    assert (found and found.until.isoformat()) == until


def test_every_reason_has_a_translation():
    for text in (*rules.REASONS.values(), *rules._ERRORS.values(), rules.NOT_RUNNING):
        assert translate_message("fr", text) != text
