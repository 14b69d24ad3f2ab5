"""The store of the records of jobs."""

import errno
import json
from dataclasses import dataclass, replace

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.workers.runtime import job_files
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore


@dataclass
class Example:
    started_ms: int
    state: JobState = JobState.RUNNING


async def loaded(tmp_path):
    files = (JobFiles(LocalFiles(), str(tmp_path / name)) for name in ("active", "ended"))
    store = JobStore(Example, *files)
    await store.load(lambda record: record.started_ms)
    return store


def no_space(*_):
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_start_finds_the_running_jobs_in_order_and_keeps_unknown_fields(tmp_path):
    (tmp_path / "active").mkdir()
    for name, text in {
        "a": '{"started_ms": 2, "x": 1}',
        "b": '{"started_ms": 1}',
        "c": "[]",
        "d": '{"started_ms": null}',
    }.items():
        (tmp_path / f"active/{name}.json").write_text(text)
    store = await loaded(tmp_path)
    assert store.running() == [Example(1), Example(2)] and sorted(store.damaged) == ["c", "d"]
    await store.finish("a", replace(store.records["a"], state=JobState.FAILED))
    await store.save("a", store.records["a"])  # A late checkpoint.
    await store.clean(with_damaged=True)
    assert [each.name for each in (tmp_path / "active").iterdir()] == ["b.json"]
    assert json.loads((tmp_path / "ended/a.json").read_text())["x"] == 1
    assert (await loaded(tmp_path)).running() == [Example(1)]


async def test_an_unchanged_record_is_written_again_only_after_an_error(tmp_path, monkeypatch):
    store = await loaded(tmp_path)
    await store.save("a", Example(1))
    monkeypatch.setattr(job_files, "replace_whole", no_space)
    await store.save("a", Example(1))
    for record in (Example(2), Example(2), Example(1)):
        with pytest.raises(OSError, match="No space"):
            await store.save("a", record)


async def test_a_job_whose_outcome_cannot_be_saved_is_not_resumed(tmp_path, monkeypatch):
    store = await loaded(tmp_path)
    await store.save("a", Example(1))
    monkeypatch.setattr(job_files, "replace_whole", no_space)
    with pytest.raises(OSError, match="No space"):
        await store.finish("a", Example(1, JobState.FINISHED))
    assert (await loaded(tmp_path)).records == {}


async def test_only_ended_jobs_make_room(tmp_path):
    store = await loaded(tmp_path)
    for number, state in enumerate((JobState.RUNNING, JobState.FAILED, JobState.FINISHED)):
        store.add(str(number), record := Example(number, state))
        await store.save(str(number), record)
    store.make_room(2)
    await store.clean()
    assert list(store.records) == list((await loaded(tmp_path)).records) == ["0", "2"]
