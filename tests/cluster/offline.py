"""Prepares real nodes for reading without a quorum."""

import re
import time

from garage_lite.core.workers.copy_check import STEP_SECONDS
from tests.web.console.visitor import PASSWORD, Visitor


def claim(node):
    """Return a client that is logged in as the node's own administrator."""
    code = re.findall(r"\b[A-Z0-9]{4}-[A-Z0-9]{4}\b", node.cli("setup-code"))[0]
    visitor, form = Visitor(node), {"code": code, "password": PASSWORD}
    assert visitor.call("POST", "/setup/claim", form=form).status == 303
    return visitor


def wait_for_complete_copy(cluster, node):
    """Wait until the node has found that it has all writes. Return a time before that, in ms."""
    now_ms = int(time.time() * 1000)
    cluster.settle()
    node.asked("LaunchRepairOperation?node=self", {"repairType": "tables"})
    end = time.monotonic() + 2.5 * STEP_SECONDS
    cluster.until(lambda: time.monotonic() > end)
    return now_ms
