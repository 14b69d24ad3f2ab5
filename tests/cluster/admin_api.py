"""Calls the Admin API of a real cluster's nodes."""

from __future__ import annotations

import http.client
import json
from typing import Any
from urllib.parse import urlencode

from tests.cluster.processes import ClusterNode
from tests.support.process import ADMIN_TOKEN


def call(
    node: ClusterNode, operation: str, body: str = "", query: dict[str, str] | None = None
) -> Any:
    """Call an Admin API operation as the console does."""
    connection = http.client.HTTPConnection(f"{node.machine.host}:{node.admin_port}", timeout=60)
    headers = {"authorization": f"Bearer {ADMIN_TOKEN}"}
    path = f"/v2/{operation}?{urlencode(query or {})}"
    try:
        connection.request("POST", path, body.encode(), headers)
        reply = connection.getresponse()
        text = reply.read().decode()
        assert reply.status == 200, (operation, text)
        return json.loads(text)
    finally:
        connection.close()


def is_recovering(node: ClusterNode) -> bool:
    answer = call(node, "ListWorkers", "{}", {"node": "self"})
    (workers,) = answer["success"].values()
    (sync,) = (each for each in workers if each["name"] == "Table sync worker")
    return "recovering" in " ".join(sync["freeform"])
