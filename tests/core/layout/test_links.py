"""Tests for what a cluster survives, and for what a survivor may assume, if links are relayed."""

from __future__ import annotations

from itertools import combinations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from garage_lite.core.layout.durability import Survival, durability, places_of
from garage_lite.core.layout.links import SETTLE_MS, Links
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.layout.version import compute
from garage_lite.core.quorum import Consistency, quorums
from tests.core.layout.build import GB, node

MODE = Consistency.CONSISTENT


def ids(digits):
    return {node(int(digit)) for digit in digits}


def layout(zones):
    """Each letter is the zone of a node. A capital letter is a gateway."""
    roles = [NodeRole(zone.lower(), None if zone.isupper() else GB) for zone in zones]
    return compute(1, Parameters(3), {node(n): role for n, role in enumerate(roles)}, None)


def links(version, relayed, reporters=None, age_ms=SETTLE_MS):
    """`relayed` has pairs of node numbers, such as "12 13". Both ends report them."""
    pairs = [frozenset(ids(pair)) for pair in relayed.split()]
    reporting = version.roles if reporters is None else ids(reporters)
    reports = {each: {pair: age_ms for pair in pairs if each in pair} for each in reporting}
    return Links(places_of(version), reports)


@pytest.mark.parametrize(
    ("zones", "relayed", "only_paths", "survives"),
    [
        ("abc", "", "", True),
        ("abc", "12", "0", False),
        ("abcd", "23", "", True),
        ("abcd", "12 13 23", "0", False),
        ("abcd", "13 23", "0", False),
        ("aabc", "23", "01", False),
        ("aabc", "12 13 23", "0", False),
        ("abcc", "12 13", "0", False),
        ("abcc", "13", "", True),
        ("abcD", "12 13 23", "0", False),
        ("abcD", "01 02 12", "3", False),
        ("abcD", "12", "", True),
        ("abcA", "12", "03", False),
    ],
)
def test_the_only_paths_and_the_promise(zones, relayed, only_paths, survives):
    version = layout(zones)
    found = links(version, relayed)
    assert found.only_paths() == ids(only_paths)
    expected = Survival.READS_AND_WRITES if survives else Survival.DATA_ONLY
    assert durability(version, MODE, found).survival is expected


@pytest.mark.tier("medium")
@settings(max_examples=60, deadline=None)
@given(
    st.sampled_from(["abc", "abcd", "aabc", "abcD", "aabbc"]),
    st.sets(st.sampled_from([f"{a}{b}" for a, b in combinations(range(5), 2)]), max_size=5),
)
def test_the_promise_is_made_exactly_if_every_survivor_has_its_quorums(zones, relayed):
    version = layout(zones)
    places, pairs = places_of(version), [ids(pair) for pair in relayed]
    sets = [{version.storage_nodes[at] for at in each} for each in set(version.metadata.replicas)]

    def works(me, running):
        direct = {other for other in running if {me, other} not in pairs}
        reached = {other for other in running for via in direct if {via, other} not in pairs}
        return len(reached) >= quorums(len(places), MODE).read and all(
            len(each & reached) >= 2 for each in sets
        )

    outcomes = [{n for n in places if places[n] != lost} for lost in places.values()]
    survives = all(works(me, running) for running in outcomes for me in running)
    found = durability(version, MODE, links(version, " ".join(relayed)))
    assert (found.survival is Survival.READS_AND_WRITES) == survives


def test_a_new_relayed_link_ends_the_promise_but_warns_only_later():
    version = layout("abc")
    early = links(version, "12", age_ms=SETTLE_MS - 1)
    assert not early.only_paths()
    assert durability(version, MODE, early).survival is Survival.DATA_ONLY
    assert links(version, "12", age_ms=SETTLE_MS).only_paths() == ids("0")


def test_a_relay_speaks_for_a_pair_only_while_neither_end_reports():
    places, carried = places_of(layout("abc")), {node(0): {frozenset(ids("12")): SETTLE_MS}}
    assert Links(places, carried).only_paths() == ids("0")
    assert not Links(places, carried | {node(1): {}}).relays()


@pytest.mark.parametrize(
    ("zones", "relayed", "up", "cut_off"),
    [
        ("abc", "12", "1", "2"),
        ("abc", "12", "10", ""),
        ("abc", "", "1", ""),
        ("abcd", "12 13 23", "1", "23"),
        ("abcd", "12", "13", ""),
        ("abcb", "12 23", "13", "2"),
        ("abcb", "12", "13", ""),
    ],
)
def test_a_node_may_be_on_if_no_running_node_would_see_it(zones, relayed, up, cut_off):
    found = links(layout(zones), relayed, up, age_ms=0)
    assert found.cut_off(ids(up)) == ids(cut_off)
