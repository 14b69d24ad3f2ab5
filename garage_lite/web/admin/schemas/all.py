"""The component schemas of the Admin API's OpenAPI document.

The names match Garage's document, so clients generated from either have the same types. The
descriptions of members that Garage lacks say "Garage Lite". A test validates real responses against
these schemas.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.web.admin.schemas import buckets, cluster, health, nodes

OBJECTS: Final = cluster.OBJECTS | buckets.OBJECTS | nodes.OBJECTS | health.OBJECTS
"""Maps each schema name to its description and its members, in the format of notation.py."""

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
