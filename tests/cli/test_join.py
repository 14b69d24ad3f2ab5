"""Tests that a real node with only an invitation joins the cluster of the node that invited it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.process import NodeProcess, without_secret
from tests.support.waiting import until


@pytest.mark.tier("slow")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("admission", ["secret", "explicit"])
def test_a_node_joins_by_a_string(tmp_path: Path, admission: str) -> None:
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    first, second = NodeProcess(tmp_path / "one"), NodeProcess(tmp_path / "two")
    text = first.config.read_text()
    first.config.write_text(f'rpc_admission = "{admission}"\n{text}')
    without_secret(second)
    try:
        first.start()
        string = first.cli("node", "invite", "--quiet").strip()
        assert "Start the node now" in second.cli("node", "join", string)
        joined = tmp_path / "two" / "meta" / "joined.toml"
        assert joined.stat().st_mode & 0o777 == 0o600
        assert f'rpc_admission = "{admission}"' in joined.read_text()
        second.start()
        identifier = second.cli("node", "id", "-q").strip().split("@")[0]
        until(lambda: identifier[:16] in first.cli("status"), pause=0.2)
        for node in (first, second):
            status = node.cli("status")
            assert "FAILED" not in status
            assert len(status.splitlines()) == 4
        first.cli("node", "remove", "--yes", identifier)
        until(lambda: identifier[:16] not in first.cli("status"), pause=0.2)
        until(lambda: "was removed from the cluster" in first.log_tail())
        until(lambda: "was removed from the cluster" in second.log_tail())
    finally:
        second.kill()
        first.kill()
