"""When a large backup is pruned."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.services.backup.repository.prune_schedule import (
    ALWAYS_BLOBS_MAX,
    RUNS_MAX,
    Estimate,
    Stored,
    after_pruning,
    after_run,
    is_due,
)
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST, Retention
from garage_lite.services.backup.repository.root import Generation, Owner, Root, Summary

DAY_MS = 86_400_000


class Model:
    """A backup whose blobs are numbers, of one byte each."""

    def __init__(self, blobs, retention=ONLY_THE_LAST):
        self.root = Root("id", 1, Owner("a", "b"), retention)
        self.blobs, self.contents, self.estimate = set(), {}, None
        self.now_ms, self.damage, self.count = 0, "", ALWAYS_BLOBS_MAX + 1
        assert self.run(blobs)

    @property
    def stored(self):
        return Stored(len(self.blobs), self.count, self.damage)

    @property
    def unused(self):
        return self.blobs.difference(*(self.contents[g.manifest[0]] for g in self.root.generations))

    def run(self, blobs, days=1):
        """Return whether the run has pruned."""
        self.now_ms += days * DAY_MS
        name, written = str(hash(frozenset(blobs))), len(set(blobs) - self.blobs)
        self.contents[name] = set(blobs)
        self.blobs.update(blobs)
        new = Generation(Summary(self.now_ms, "", "", 0, 0, 0, 0), [name], 0, len(set(blobs)))
        self.root = replace(self.root, generations=(new, *self.root.generations)).retained()
        old = Estimate.load(json.loads(json.dumps(self.estimate)))
        self.estimate = after_run(old, self.root, self.stored, written)
        if due := is_due(self.estimate, self.root, self.stored, self.now_ms):
            self.blobs -= self.unused
            self.estimate = after_pruning(self.estimate, self.root, self.stored, self.now_ms)
        return due


def test_a_backup_without_changes_is_pruned_only_while_it_is_small():
    model = Model(range(100), Retention())
    assert not any(model.run(range(100)) for _ in range(70))
    model.count = ALWAYS_BLOBS_MAX
    assert model.run(range(100))


def test_a_growing_backup_is_pruned_monthly_or_after_many_runs():
    model = Model(range(100))
    assert [day for day in range(1, 70) if model.run(range(100 + day))] == [30, 60]
    model = Model(range(100))
    assert [n for n in range(1, 70) if model.run(range(100 + n), days=0)] == [RUNS_MAX]
    assert model.run(range(200), days=-1), "the clock was set back"


def test_deleted_data_is_pruned_when_its_last_generation_goes():
    model = Model(range(100), Retention(3, 0, 0, 0))
    assert [model.run(range(90)) for _ in range(4)] == [False, False, True, False]
    assert model.blobs == set(range(90))


def test_an_interrupted_run_a_new_policy_new_damage_and_another_writer_make_it_due():
    model = Model(range(100))
    model.blobs.update(range(100, 110))
    assert model.run(range(100))
    model.root = replace(model.root, retention=Retention())
    assert model.run(range(100))
    model.damage = "a pack"
    assert model.run(range(100)) and not model.run(range(100))
    before = model.estimate
    model.run(range(101))
    model.estimate = before
    assert model.run(range(101))


@pytest.mark.tier("medium")
@given(st.lists(st.tuples(st.integers(1, 9), st.integers(0, 30), st.integers(0, 30)), max_size=20))
def test_the_estimate_is_never_too_low(steps):
    blobs, last = list(range(1000)), 1000
    model = Model(blobs, Retention(1, 2, 2, 2))
    for days, removed, added in steps:
        del blobs[len(blobs) - removed * (days % 2) :], blobs[: removed * (1 - days % 2)]
        blobs += range(last, last := last + added)
        model.run(blobs, days)
        assert len(model.unused) <= model.estimate.unused_bytes <= len(model.blobs) / 20
