"""Tests for spellings of zone names, and for what a computed layout is said to survive."""

from __future__ import annotations

import pytest

from garage_lite.core.layout.durability import Survival, durability
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.layout.statistics import statistics
from garage_lite.core.layout.version import LayoutVersion, compute
from garage_lite.core.layout.zones import existing_spelling, place_of, spelling_variants
from garage_lite.core.quorum import Consistency
from tests.core.layout.build import GB, node


def layout(zones, parameters, gateways=()):
    roles = [NodeRole(zone, GB) for zone in zones] + [NodeRole(zone, None) for zone in gateways]
    return compute(1, parameters, {node(n): role for n, role in enumerate(roles)}, None)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("Lyon", "lyon"),
        ("Paul\u2019s house", "Paul's house"),
        ("Paul\u00b4s house", "pauls house"),
        ("Saint\u2013Malo", "Saint-Malo"),
        ("Le Mans", " le   MANS "),
        ("Orl\u00e9ans", "Orle\u0301ans"),
        ("Orl\u00e9ans", "ORLEANS"),
        ("Stra\u00dfe", "STRASSE"),
        ("\u0141\u00f3d\u017a", "lodz"),
        ("\u0130zmir", "izmir"),
        ("\uff2cyon", "Lyon"),
    ],
)
def test_spellings_of_one_place(one, other):
    assert place_of(one) == place_of(other)
    assert existing_spelling(other, {"Paris", one}) == one


@pytest.mark.parametrize(
    ("one", "other"), [("dc1", "dc2"), ("a b", "ab"), ("\u304b", "\u304c"), ("Lyon", "Lyon 2")]
)
def test_different_places(one, other):
    assert existing_spelling(other, {one}) == other
    assert spelling_variants([one, other, one]) == []


def test_the_most_frequent_spelling_comes_first():
    assert spelling_variants(["lyon", "Paris", "Lyon", "lyon"]) == [("lyon", "Lyon")]
    assert spelling_variants([" Lyon", "Lyon"]) == [("Lyon", " Lyon")]


@pytest.mark.parametrize(
    ("zones", "parameters", "expected"),
    [
        ("abc", Parameters(1), (Survival.ONE_COPY, 1, 1, False)),
        ("abc", Parameters(3, 1), (Survival.ONE_COPY, 1, 1, False)),
        ("aA", Parameters(2), (Survival.ONE_PLACE, 2, 1, False)),
        ("aAb", Parameters(2), (Survival.ONE_PLACE, 2, 1, False)),
        ("aaaab", Parameters(3, None, 1), (Survival.ONE_PLACE, 3, 1, False)),
        ("ab", Parameters(2), (Survival.READS, 2, 2, False)),
        ("abc", Parameters(3, 2), (Survival.READS, 2, 2, False)),
        ("aab", Parameters(3), (Survival.DATA_ONLY, 3, 2, True)),
        ("aAb", Parameters(3), (Survival.DATA_ONLY, 3, 2, True)),
        ("abc", Parameters(3), (Survival.READS_AND_WRITES, 3, 3, False)),
        ("abc", Parameters(3, None, 1), (Survival.READS_AND_WRITES, 3, 3, False)),
        ("aaabc", Parameters(3), (Survival.DATA_ONLY, 3, 3, False)),
    ],
)
def test_what_a_layout_survives(zones, parameters, expected):
    assert durability(layout(zones, parameters), Consistency.CONSISTENT) == expected


def test_gateways_and_the_consistency_mode_count():
    with_gateways = layout("abc", Parameters(3), gateways="aa")
    assert durability(with_gateways, Consistency.CONSISTENT).survival is Survival.DATA_ONLY
    two = layout("ab", Parameters(2))
    assert durability(two, Consistency.DANGEROUS) == (Survival.READS_AND_WRITES, 2, 2, True)
    empty = LayoutVersion(0, Parameters(3))
    assert durability(empty, Consistency.CONSISTENT).survival is Survival.NO_LAYOUT


def test_spellings_change_the_statistics_but_not_the_assignment():
    variants = layout("aAb", Parameters(3))
    assert variants.spread(3) == 3 and LayoutVersion.decode(variants.encode()) == variants
    assert statistics(variants, None).effective_zone_redundancy == 2
