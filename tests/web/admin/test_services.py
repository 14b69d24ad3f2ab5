"""The fields through which the admin operations reach the node's services."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import fields

import pytest

from garage_lite.context.services import NodeServices
from garage_lite.services.operations import AllServices
from garage_lite.web.admin.protocol.errors import AdminError
from tests.web.admin.conftest import Lone

LOADED_ON_FIRST_USE = {
    "garage_lite.core.workers.folders.service",
    "garage_lite.server.undervoltage",
    "garage_lite.services.auto_update.service",
    "garage_lite.services.certificates.service",
    "garage_lite.services.dynamic_dns.service",
    "garage_lite.services.friends.service",
    "garage_lite.services.system_update.service",
    "garage_lite.services.transfer.importing.service",
    "garage_lite.services.transfer.mirror.service",
}


def with_subclasses(kind: type) -> set[type]:
    return {kind}.union(*map(with_subclasses, kind.__subclasses__()))


def test_a_node_has_the_fields_of_every_service() -> None:
    """mypy can't check this, because operations are run by name."""
    assert with_subclasses(NodeServices) == set(AllServices.__mro__) - {object}


def test_every_service_has_a_type() -> None:
    untyped = re.compile(r"\b(Any|object)\b|^(dict|Mapping)\b")
    assert not [each.name for each in fields(AllServices) if untyped.search(each.type)]


def test_declaring_the_fields_loads_no_service() -> None:
    """`@dataclass` loads a lazy import whose name begins the annotation of a field."""
    code = "import sys, garage_lite.appliance.main; print(*sys.modules)"
    modules = set(subprocess.check_output([sys.executable, "-c", code], text=True).split())
    assert "garage_lite.services.operations" in modules
    assert not modules & LOADED_ON_FIRST_USE


@pytest.mark.parametrize("operation", ["ListFriends", "GetDynamicDns", "GetBackupStatus"])
async def test_a_node_that_is_no_process_lacks_the_services(lone: Lone, operation: str) -> None:
    with pytest.raises(AdminError, match="This service is not available") as raised:
        await lone.do(operation)
    assert (raised.value.code, raised.value.status) == ("NotImplemented", 501)
