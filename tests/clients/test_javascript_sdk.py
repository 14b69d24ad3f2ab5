"""Tests the AWS SDK for JavaScript v3 with lib-storage, as web applications use it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clients.conftest import Run
from tests.support.requirements import require_programs, unavailable

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

HERE = Path(__file__).parent / "node"


def test_javascript_sdk_round_trip(run: Run, bucket: str) -> None:
    require_programs("node")
    if not (HERE / "node_modules").exists():
        unavailable("the SDK is not installed; README's test command installs it")
    run("node", HERE / "roundtrip.mjs", bucket)
