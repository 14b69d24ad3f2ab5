"""Tests that a real node stays within its memory budget, mapped files included."""

import pytest

from garage_lite.core.limits import MEMORY_BYTES, MIB
from tests.bench import memory, transfers
from tests.bench.household import Household, generate
from tests.support.process import NODE_ENVIRONMENT


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("with_tls", "mebibytes"), [(False, 12), (True, 3)])
def test_transfers_and_logins_during_a_backup(tmp_path, monkeypatch, with_tls, mebibytes):
    monkeypatch.delitem(NODE_ENVIRONMENT, "SSL_CERT_FILE")  # the authorities take memory
    generate(tmp_path / "node", 2000)
    with Household(tmp_path / "node") as node:
        connect = memory.start(node, with_tls=with_tls)
        peaks = dict(memory.peaks(node, memory.loads(node, connect, mebibytes, reads=500)))
    assert max(peaks.values()) <= MEMORY_BYTES / MIB, peaks


@pytest.mark.timeout(900)
@pytest.mark.parametrize("with_tls", [False, True])
def test_a_hundred_uploads_of_any_kind_are_received_in_large_pieces(tmp_path, with_tls):
    generate(tmp_path / "node", 100)
    for kind, receives, _, peak_mib in transfers.receives(tmp_path / "node", 2, with_tls=with_tls):
        assert 1 <= receives <= 16 and peak_mib <= 128, kind
