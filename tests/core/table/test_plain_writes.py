"""The short way for a write that leaves one row gives the record that the long way gives."""

from __future__ import annotations

from itertools import product
from typing import Any
from unittest.mock import patch

import pytest

from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.objects import Floor, Kind, ObjectVersion
from garage_lite.core.model.rowkeys import Stamp, object_prefix, object_row
from garage_lite.core.table.history import History
from garage_lite.core.table.schema import Update
from tests.core.table.views import DictView

PREFIX = object_prefix(BucketId(bytes(32)), b"key")
ONE, OTHER = VersionId(b"1" * 16), VersionId(b"2" * 16)
OLD = Stamp(5, 0, ONE)


def rows(stamp: Stamp, other: Stamp) -> list[Update]:
    marks: list[dict[str, Any]] = [{}, {"sure": True}, {"removed": True}, {"replaces": other}]
    marks.append({"removed": True, "void": True})
    versions = [
        ObjectVersion(stamp, kind, 1, kind * stamp.clock, floor=floor, **more)
        for kind, floor, more in product(Kind, (Floor.NULL, Floor.ALL), marks)
    ]
    return [Update(object_row(PREFIX, stamp), version.encode()) for version in versions]


@pytest.mark.parametrize("alone", [True, False])
@pytest.mark.parametrize("stamp", [Stamp(7, 0, OTHER), Stamp(7, 0, ONE), Stamp(3, 0, OTHER)])
def test_both_ways_give_one_record(stamp: Stamp, alone: bool) -> None:
    news = rows(stamp, OLD)
    for old in rows(OLD, stamp):
        view = DictView()
        view.apply([old], alone=alone)
        short = [dict(view.plan([new], alone=alone)) for new in news]
        with patch.object(History, "leaves_only", lambda *_, **__: False):
            assert short == [dict(view.plan([new], alone=alone)) for new in news]
