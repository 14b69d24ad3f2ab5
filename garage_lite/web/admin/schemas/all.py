"""What the Admin API takes and answers, described: the component schemas of its OpenAPI document.

Named as in Garage's document, so that clients generated from either have the same types. Members
that Garage lacks say "Garage Lite". A test holds real answers against these.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.web.admin.schemas import buckets, cluster, health, nodes

OBJECTS: Final = cluster.OBJECTS | buckets.OBJECTS | nodes.OBJECTS | health.OBJECTS
"""Name -> what it is, and its members as schema_text reads them."""

OTHERS: Final[dict[str, dict[str, Any]]] = {
    "ZoneRedundancy": {
        "description": "In how many zones each partition is.",
        "oneOf": [
            {"$ref": "#/components/schemas/ZoneRedundancyAtLeast"},
            {"type": "string", "enum": ["maximum"]},
        ],
    },
    "RepairType": {
        "description": "A repair.",
        "oneOf": [
            {
                "type": "string",
                "enum": [
                    *("tables", "blocks", "versions", "multipartUploads", "blockRefs", "blockRc"),
                    *("rebalance", "aliases", "clearResyncQueue"),
                ],
            },
            {"$ref": "#/components/schemas/RepairTypeScrub"},
        ],
    },
    "ScrubCommand": {
        "description": "What the scrub is to do.",
        "type": "string",
        "enum": ["start", "pause", "resume", "cancel"],
    },
    "WorkerStateResp": {
        "description": "What a worker does.",
        "oneOf": [
            {"type": "string", "enum": ["busy", "idle", "done"]},
            {"$ref": "#/components/schemas/WorkerThrottled"},
        ],
    },
}
