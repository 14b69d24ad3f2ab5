"""The table of features, the rule for the cluster's level, and the level in a hello."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.ids import NodeId
from garage_lite.core.wire.features import FEATURE_LEVEL, Feature, cluster_level, nodes_below
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.hello import Hello, read_hello

A, B, C = (NodeId(bytes([number]) * 32) for number in (1, 2, 3))
RELEASED_HELLO = {"boot": bytes(16), "serial": 1, "addresses": [], "port": 3901, "facts": {}}
"""A hello as 0.1.0 (data format 1) sends it."""


def test_released_levels_do_not_change() -> None:
    assert {feature.name for feature in Feature if feature.level < 2} == {"FEATURE_LEVELS"}
    assert Feature.FEATURE_LEVELS.level == 1
    assert {feature.name for feature in Feature if feature.level == 5} == {"HANDOVER_RECORD"}
    assert {feature.name for feature in Feature if feature.level > 5} == {"JOINING_AGAIN"}
    assert FEATURE_LEVEL == 6


@pytest.mark.parametrize(
    ("nodes", "known", "expected"),
    [
        ([], {}, FEATURE_LEVEL),
        ([A, B], {A: 1, B: 1}, 1),
        ([A, B], {A: 1, B: 0}, 0),
        ([A, B], {A: 1}, 0),
        ([A], {A: 1, B: 0}, 1),
        ([A, B], {A: 1000, B: 1001}, FEATURE_LEVEL),
    ],
)
def test_the_cluster_has_the_lowest_level_of_its_nodes(
    nodes: list[NodeId], known: dict[NodeId, int], expected: int
) -> None:
    assert cluster_level(nodes, known) == expected


@given(
    st.sets(st.sampled_from([A, B, C])),
    st.dictionaries(st.sampled_from([A, B, C]), st.integers(0, FEATURE_LEVEL + 1)),
    st.integers(0, FEATURE_LEVEL),
)
def test_a_level_is_missing_exactly_when_some_node_can_be_named(
    nodes: set[NodeId], known: dict[NodeId, int], level: int
) -> None:
    assert (cluster_level(nodes, known) < level) == bool(nodes_below(level, nodes, known))


def test_a_hello_without_a_level_means_level_zero() -> None:
    assert read_hello(RELEASED_HELLO).feature_level == 0


def test_the_level_is_one_field_added_to_the_released_hello() -> None:
    hello = Hello(bytes(16), 1, (), 3901, {}, 7)
    assert hello.to_wire() == {**RELEASED_HELLO, "feature_level": 7}
    assert read_hello(hello.to_wire()) == hello


@pytest.mark.parametrize("level", [-1, "1", 1.0, True, None, [1]])
def test_a_hello_with_an_invalid_level_is_rejected(level: Any) -> None:
    with pytest.raises(WireDamaged):
        read_hello({**RELEASED_HELLO, "feature_level": level})
