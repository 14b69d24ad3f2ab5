"""Tests when a request counts as the repetition of an earlier move or copy."""

from contextlib import closing

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.files.continuing import NOTES_MAX, Note, note_digest
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.settings import SharedSettings
from tests.core.workers.folders.household import simulated
from tests.core.workers.folders.steps import run_as_key
from tests.sim.cases.scripted import BUCKET
from tests.web.console.dav.simulated import Box

HOUR_US = 3_600_000_000


def notes(h, *request, **options):
    return h.jobs.draft(h.request(*request, **options)).notes


def stored(h):
    return dict(h.catalog.setting("stopped-renames") or ())


@pytest.mark.tier("medium")
@pytest.mark.parametrize("afterwards", ["the other moves are answered", "as an older node left it"])
def test_a_repeated_move_keeps_its_files_after_its_note_was_crowded_out(afterwards):
    with closing(Box(versions=False)) as box:

        def move(source, target):
            return box.dav.status("MOVE", source, to=target)

        numbers = range(NOTES_MAX // 4)
        box.store("Old/photo", *(f"from{number}/file" for number in numbers))
        box.dav.has_left = True
        assert move("Old/", "New/") == 201
        # Each unanswered move has four notes, so these take the whole setting.
        for number in numbers:
            assert move(f"from{number}/", f"to{number}/") == 201
        box.dav.has_left = False
        if afterwards == "the other moves are answered":
            for number in numbers[1:]:
                assert move(f"from{number}/", f"to{number}/") == 204
        else:
            settings = SharedSettings(box.node.tables, box.node.catalog)
            rows = [row for row in settings.get("stopped-renames") if row[0] != "overflowed"]
            box.run(settings.change("stopped-renames", lambda _: rows))

        box.store("Old/later")
        assert move("Old/", "New/") == 204
        assert box.keys()[:2] == ["New/later", "New/photo"]


@simulated
async def test_which_requests_may_repeat_an_unanswered_move(h):
    await notes(h, "move", "a/", "b/").write(is_answered=False)
    h.clock.skew_us = 1000 * HOUR_US
    await notes(h, "move", "y/", "z/").write(is_answered=True)
    expected = {
        "move a/ b/": True,
        "copy a/ b/": True,
        "move b/ a/": True,
        "move a/x/ b/x/": True,
        "move a/ renamed/": True,
        "move renamed/ b/": True,
        "move parent/a/ parent/b/": True,
        "move a/x/ b/y/": False,
        "move a/file b/file": False,
        "move c/ d/": False,
    }
    assert {words: notes(h, *words.split()).may_repeat for words in expected} == expected
    assert not notes(h, "move", "a/", "a/", to=BUCKET).may_repeat


@simulated
async def test_the_note_of_a_stopped_rename_applies_within_its_bucket(h):
    added = {note_digest(h.bucket.id, b"a/", b"b/"): Note(1, is_answered=False)}
    await notes(h, "move", "a/", "b/").stored().change([], added)
    assert notes(h, "move", "a/", "b/").may_repeat
    assert notes(h, "move", "b/", "a/").may_repeat
    assert not notes(h, "move", "a/", "b/", to=BUCKET).may_repeat


@simulated
async def test_the_answer_to_a_copy_ends_only_the_copys_note(h):
    copy = notes(h, "copy", "a/", "b/")
    await copy.write(is_answered=False)
    assert copy.may_repeat
    await copy.write(is_answered=True)
    assert not copy.may_repeat
    await notes(h, "move", "a/", "b/").write(is_answered=False)
    await copy.write(is_answered=True)
    assert notes(h, "move", "a/", "b/").is_unanswered


@simulated
async def test_an_answered_note_is_stored_as_a_negative_timestamp_until_it_lapses(h):
    move = notes(h, "move", "a", "b")
    await move.write(is_answered=True)
    assert move.may_repeat and not move.is_unanswered
    assert list(stored(h).values()) == [pytest.approx(-h.clock.now_us(), abs=10**6)]
    h.clock.skew_us = 13 * HOUR_US
    await notes(h, "copy", "c/", "d/").write(is_answered=True)
    assert stored(h) == {}


@simulated
async def test_many_selected_files_leave_a_folder_its_own_note(h):
    chosen = Selection.of_keys([b"a/folder/", *(b"a/%d" % n for n in range(20))], b"b/")
    await notes(h, "move", chosen).write(is_answered=True)
    assert notes(h, "move", "a/folder/", "b/folder/").may_repeat


@simulated
async def test_many_selected_folders_crowd_out_no_other_note(h):
    await notes(h, "move", "y/", "z/").write(is_answered=True)
    chosen = Selection.of_keys((b"a/%d/" % n for n in range(NOTES_MAX)), b"b/")
    await notes(h, "move", chosen).write(is_answered=False)
    assert notes(h, "move", "a/0/", "b/0/").may_repeat
    assert not notes(h, "move", "c/", "d/").may_repeat


@pytest.mark.parametrize("words", ["delete a/", "move a/1 c", "move a/ b/"])
@simulated
async def test_a_job_that_moves_or_copies_no_folder_leaves_no_note(h, words):
    await h.put("a/1", "b/1")
    await run_as_key(h, Permission.ALL, *words.split())
    assert stored(h) == {}


@simulated
async def test_only_the_consoles_report_of_a_complete_job_is_an_answer(h):
    await h.put("a/1", "d/1")
    await h.run("move", "a/", "b/")
    assert not notes(h, "move", "a/", "b/").is_unanswered
    await run_as_key(h, Permission.ALL, "move", "b/", "c/")
    assert notes(h, "move", "b/", "c/").is_unanswered
    await h.run("move", "c/", "d/", skip=True)
    assert notes(h, "move", "c/", "d/").is_unanswered


@simulated
async def test_a_stopped_job_writes_a_note_again_that_was_lost_meanwhile(h):
    await h.put("a/1", "a/2", "a/3")
    job, go_on = await h.paused("move", "a/", "b/")
    assert notes(h, "move", "a/", "b/").is_unanswered
    await SharedSettings(h.node.tables, h.catalog).set("stopped-renames", None)
    await h.jobs.cancel(job)
    go_on.set()
    await h.ended(job)
    assert notes(h, "move", "a/", "b/").is_unanswered


@simulated
async def test_no_file_moves_without_a_note(h, monkeypatch):
    async def refuse(*_):
        raise InvalidArgument("There are too many settings.")

    await h.put("a/1")
    monkeypatch.setattr(SharedSettings, "change", refuse)
    assert (await h.run("move", "a/", "b/")).stop == "error"
    assert await h.keys() == ["a/1"]


@simulated
async def test_the_notes_of_a_stopped_rename_never_lapse(h):
    await h.put("a/1", "a/2", "a/3")
    await h.give("ann", "a/")
    job, go_on = await h.paused("move", "a/", "b/")
    await h.jobs.cancel(job)
    go_on.set()
    await h.ended(job)
    before = stored(h)
    h.clock.skew_us = 13 * HOUR_US
    await notes(h, "copy", "c/", "d/").write(is_answered=True)
    assert note_digest(h.bucket.id, b"a/", b"b/") in before
    assert stored(h) == before
