"""Tests that the version model accepts what has a cause, and reports what has none."""

import pytest

from tests.sim.harness.version_model import ENABLED, NULL, SUSPENDED, Listed, Rule, VersionModel

FILE, MARKER = Listed("a", 1, "v1"), Listed("a", None, "m1")
OLD, NEW = Listed("a", 1, NULL), Listed("a", 2, NULL)


class Model(VersionModel):
    def __init__(self):
        super().__init__(lambda: self.day)
        self.day = 0

    def violations(self, *listing):
        return "\n".join(self.check(listing))


@pytest.fixture
def plain():
    """A bucket without versioning that has one file."""
    model = Model()
    model.write(*OLD)
    return model


@pytest.fixture
def deleted():
    """A bucket whose bin keeps files for 3 days, and has one."""
    model = Model()
    model.versioning = ENABLED
    model.set_rules([Rule(noncurrent_days=3)])
    model.write(*FILE)
    model.write(*MARKER)
    return model


def test_a_listing_has_exactly_what_was_written(plain):
    assert not plain.violations(OLD)
    assert "version 1 of 'a' has disappeared" in plain.violations()
    assert "no request has written" in plain.violations(NEW, OLD)
    assert "no request has written" in plain.violations(OLD, OLD)


def test_a_deletion_covers_only_earlier_versions(plain):
    plain.write("a", None)
    assert "come back after a deletion" in plain.violations(OLD)
    plain.write(*NEW)
    assert "version 2 of 'a' has disappeared" in plain.violations()


def test_suspended_versioning_replaces_only_the_null_version(plain):
    kept = Listed("a", 3, "v3")
    plain.versioning = ENABLED
    plain.write(*kept)
    assert "disappeared" in plain.violations(kept)
    plain.versioning = SUSPENDED
    plain.write(*NEW)
    assert not plain.violations(NEW, kept)
    assert "disappeared" in plain.violations(NEW)
    assert "order" in plain.violations(kept, NEW)
    assert "come back after an overwrite" in plain.violations(NEW, kept, OLD)


def test_an_overwrite_with_an_unknown_outcome_leaves_one_of_the_two(plain):
    plain.write(*NEW, is_acked=False)
    assert not plain.violations(OLD) and not plain.violations(NEW)
    assert "disappeared" in plain.violations()
    assert not plain.usable_keys()


def test_a_deletion_with_an_unknown_outcome_may_take_effect_later(plain):
    plain.write("a", None, is_acked=False)
    assert not plain.violations(OLD) and not plain.violations()


def test_a_rule_covers_a_version_once_it_is_due(deleted):
    deleted.day = 2.9
    assert "disappeared" in deleted.violations(MARKER)
    deleted.day = 3
    assert not deleted.violations(MARKER, FILE) and not deleted.violations(MARKER)
    assert "come back after its expiry" in deleted.violations(MARKER, FILE)


@pytest.mark.parametrize(
    ("day", "is_listed", "is_excused"), [(1, False, False), (4, False, True), (4, True, False)]
)
def test_a_replaced_rule_excuses_only_what_may_have_expired_before(
    deleted, day, is_listed, is_excused
):
    deleted.day = day
    deleted.set_rules([Rule(noncurrent_days=365)])
    if is_listed:
        assert not deleted.violations(MARKER, FILE)
    deleted.day = 5
    assert bool(deleted.violations(MARKER)) is not is_excused


@pytest.mark.parametrize("prefix", ["a", "b"])
def test_a_rule_covers_only_its_prefix(plain, prefix):
    plain.set_rules([Rule(prefix, days=1)])
    plain.day = 2
    assert bool(plain.violations()) == (prefix == "b")


def test_a_current_marker_expires_only_after_its_versions(deleted):
    deleted.set_rules([Rule(noncurrent_days=3, expired_marker=True)])
    assert "m1 of 'a' has disappeared" in deleted.violations(FILE)
    deleted.day = 4
    assert "m1 of 'a' has disappeared" in deleted.violations(FILE)
    assert not deleted.violations()


def test_a_restored_file_neither_expires_nor_is_hidden_again(deleted):
    deleted.restore("a")
    deleted.day = 10
    assert "come back after a restore" in deleted.violations(MARKER, FILE)
    assert "disappeared" in deleted.violations()


def test_a_deletion_by_id_covers_one_version(deleted):
    deleted.purge(deleted.live("a")[1])
    assert not deleted.violations(MARKER)
    assert "come back after a deletion by id" in deleted.violations(MARKER, FILE)


def test_a_rename_moves_the_whole_history(deleted):
    deleted.write("a", 2, "v2")
    deleted.rename("a", "b", "x")
    moved = [Listed("b", 2, "x"), Listed("b", None, "y"), Listed("b", 1, "z")]
    assert not deleted.violations(*moved)
    assert "version 1 of 'b' has disappeared" in deleted.violations(*moved[:2])
    assert "come back after a rename" in deleted.violations(FILE, *moved)


def test_an_interrupted_rename_leaves_a_version_under_either_name(plain):
    plain.rename("a", "b", is_acked=False)
    copy = OLD._replace(key="b")
    assert not any(plain.violations(*each) for each in ([OLD], [OLD, copy], [copy]))
    assert "disappeared" in plain.violations()


def test_a_loss_excuses_only_what_the_remaining_nodes_missed(plain):
    def is_stored(version):
        return version.value != NEW.value

    other = Listed("b", 3, NULL)
    plain.write(*other)
    plain.write(*NEW)
    assert [one.value for one in plain.report_loss(is_stored, is_stored)] == [NEW.value]
    assert not plain.violations(OLD, other)
    assert "version 3 of 'b' has disappeared" in plain.violations(OLD)
    assert plain.is_lost(NEW) and not plain.is_lost(OLD)
