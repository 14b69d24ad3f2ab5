"""Tables for the small decisions of the schedule, the verification and the file restore."""

import pytest

from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.core.store.restore_plan import Placement
from garage_lite.core.store.versions.placing import Place
from garage_lite.services.backup.check.verify import _Findings
from garage_lite.services.backup.files.writing import Outcome, _Present, _result_if_matching
from garage_lite.services.backup.readers.damage import Damage
from garage_lite.services.backup.schedule import priorities
from garage_lite.services.backup.schedule.priorities import Claim, Kind
from garage_lite.services.backup.secret_file import Secrets
from garage_lite.services.backup.service import _needs_new_passphrase

NOW = 1000


@pytest.mark.parametrize(
    ("typed", "stored", "is_scheduled", "is_generated"),
    [
        pytest.param(None, None, False, True, id="a new destination"),
        pytest.param("typed", None, False, False, id="the owner has typed one"),
        pytest.param(None, "stored", True, False, id="a new disk at a scheduled address"),
        pytest.param(None, "stored", False, True, id="left over from an earlier schedule"),
        pytest.param(None, None, True, True, id="scheduled without encryption"),
    ],
)
def test_when_a_passphrase_is_generated(typed, stored, is_scheduled, is_generated):
    options = ScheduleOptions(passphrase=typed)
    assert (
        _needs_new_passphrase(options, Secrets(stored), is_scheduled=is_scheduled) is is_generated
    )


@pytest.mark.parametrize(
    ("stays", "stops"),
    [
        pytest.param({"kind": Kind.CHECK}, {"progressed_s": 0}, id="a stalled job"),
        pytest.param({"since_s": 1}, {"kind": Kind.CHECK}, id="a less important job"),
        pytest.param({}, {"since_s": 1}, id="the job that started last"),
        pytest.param({"kind": Kind.CHECK}, {"address": "/usb"}, id="the job at its destination"),
    ],
)
def test_which_job_makes_room_for_a_restore(monkeypatch, stays, stops):
    monkeypatch.setattr(priorities, "BACKUP_JOBS_MAX", 2)
    usual = {"kind": Kind.RUN, "since_s": 0, "progressed_s": NOW}
    staying = Claim(**usual | {"address": "/a"} | stays)
    stopping = Claim(**usual | {"address": "/b"} | stops)
    restore = Claim(Kind.RESTORE, "/usb", NOW)
    assert priorities.plan([stopping, staying], [restore], NOW) == ([restore], [stopping])


@pytest.mark.parametrize(
    ("repairable", "older", "is_new", "expected"),
    [(0, 0, True, False), (1, 0, False, True), (0, 1, True, True), (0, 1, False, False)],
)
def test_only_new_damage_may_come_from_pruning(repairable, older, is_new, expected):
    findings = _Findings(Damage(repairable), Damage(older), Damage(), [], has_new_verdicts=is_new)
    assert findings.may_come_from_pruning is expected


@pytest.mark.parametrize(
    ("facts", "outcome", "placement"),
    [
        ("same", Outcome.UNCHANGED, Placement.IS_BACK),
        ("same damaged", Outcome.REPAIRED, Placement.IS_BACK),
        ("same damaged lacking", Outcome.RESTORED, Placement.FREE),
        ("timely", Outcome.UNCHANGED, Placement.STAYS),
        ("timely damaged", Outcome.UNCHANGED, Placement.STAYS),
        ("timely damaged lacking", None, None),
        ("damaged lacking", None, None),
        ("", None, None),
    ],
)
def test_when_a_file_has_the_state_that_a_restore_asks_for(facts, outcome, placement):
    present = _Present(
        b"key",
        newest=None,
        has_same_content="same" in facts,
        was_damaged="damaged" in facts,
        lacks_blocks="lacking" in facts,
        is_from_chosen_time="timely" in facts,
    )
    expected = None if outcome is None else (outcome, Place(placement, b"key", None))
    assert _result_if_matching(present) == expected
