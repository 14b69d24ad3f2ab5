"""The bucket operations of a node without peers, with a feature level that a test can set."""

from __future__ import annotations

from typing import cast

from garage_lite.core.cluster.layout.feature_gate import FeatureGate
from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.buckets import Buckets, HoldsItems
from garage_lite.core.wire.features import FEATURE_LEVEL, Feature
from tests.core.tables_on_disk import no_k2v_items


class FixedGate:
    """Stands in for the feature gate."""

    level = FEATURE_LEVEL

    def require_storable(self, feature: Feature) -> None:
        if feature.level > self.level:
            raise NotAllowedHere(f"{feature.title} needs newer nodes.")


def lone_buckets(
    tables: TableCoordinator,
    clock: Clock,
    entropy: Entropy,
    *,
    holds_items: HoldsItems = no_k2v_items,
    features: FeatureGate | None = None,
) -> Buckets:
    return Buckets(
        tables,
        clock,
        entropy,
        holds_items=holds_items,
        replicas=None,
        features=features or cast(FeatureGate, FixedGate()),
        initial_documents=dict,
    )
