"""Tests the causes from which the console chooses its own text for an error."""

import json
from unittest.mock import AsyncMock, MagicMock

import pytest

from garage_lite.core.cluster.quorum_calls import QuorumRound
from garage_lite.core.errors import (
    STORAGE_LIMIT_REACHED,
    AccountQuotaExceeded,
    DiskFull,
    QuorumNotReached,
    QuotaExceeded,
    Unavailable,
)
from garage_lite.core.layout.lookup import NodeSet
from garage_lite.core.net.rpc.peers import NotConnected
from garage_lite.core.text.message import with_code
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.web.admin.protocol.errors import as_admin_error
from garage_lite.web.console.objects.request import object_handler
from garage_lite.web.i18n import translate

AT_LIMIT = with_code("node attic may store at most 2 GB", STORAGE_LIMIT_REACHED)


@pytest.mark.parametrize(
    ("failure", "cause"),
    [
        (NotConnected(), "nodes_offline"),
        (PeerFailed("DiskFull", AT_LIMIT, 503), "storage_limit"),
        (PeerFailed("DiskFull", "disk full", 503), None),
        (Unavailable("Its disk is not connected."), None),
    ],
)
def test_a_missed_quorum_names_its_cause(failure, cause):
    calls = QuorumRound([NodeSet(1, (b"a",), needed=1)], bool)
    calls.add_failure(b"a", failure)
    assert as_admin_error(calls.error()).as_json().get("cause") == cause
    assert cause is None or "box" in translate("en", f"error.{cause}")


def test_an_account_s_quota_is_told_from_a_bucket_s():
    assert as_admin_error(AccountQuotaExceeded()).cause == "account_quota"
    assert as_admin_error(QuotaExceeded()).cause is None


async def test_the_routes_for_files_name_the_same_causes():
    offline = QuorumNotReached()
    offline.has_offline_nodes = True
    limit = DiskFull(with_code("Any words", STORAGE_LIMIT_REACHED))
    for error, cause in ((offline, "nodes_offline"), (limit, "storage_limit"), (DiskFull(), None)):
        ctx = MagicMock()
        response = await object_handler(AsyncMock(side_effect=error, __name__="put"))(ctx)
        assert json.loads(response.body).get("cause") == cause
