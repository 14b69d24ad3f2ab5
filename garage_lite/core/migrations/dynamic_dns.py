"""The migration of the file that has the settings and the state of dynamic DNS."""

from __future__ import annotations

import re
from typing import Any, Final

_FIELDS_OF_0_2_0: Final = {
    *("ipv4", "ipv6", "updated_ms", "error", "is_stopped"),
    *("failures", "failing_since_ms", "failed_ms", "pause_ms"),
}
"""A later record has `may_differ` too, or leaves out the fields that have their defaults. It then
lacks `is_stopped` or `pause_ms`, because a stopped record has no pause."""
_PASSING_ERRORS: Final = (
    "HTTP status",
    "The provider refuses the user name or the password.",
    "The provider does not accept updates from this program.",
)
_DYNU: Final = re.compile(r"https?://([^/?#]*\.)?dynu\.com\.?([:/?#]|$)", re.IGNORECASE)


def dynamic_dns(document: Any) -> Any:
    """Make the node send one more update where that of 0.2.0 may have gone wrong.

    That release stopped for good after most HTTP statuses, reported 401 and 403 as a bad login,
    and sent OVH a request that is answered with `badsys`. It also sent Dynu the IPv6 address in a
    form that Dynu does not read.
    """
    match document:
        case {
            "settings": {"server": str(server)},
            "record": {"error": str(error), "is_stopped": bool(is_stopped)} as record,
        } if record.keys() == _FIELDS_OF_0_2_0:
            is_resumed = is_stopped and any(part in error for part in _PASSING_ERRORS)
            lacks_ipv6 = bool(record["ipv6"] and _DYNU.match(server))
            changes = {
                "is_stopped": is_stopped and not is_resumed,
                "may_differ": is_resumed or lacks_ipv6,
            }
            return {**document, "record": {**record, **changes}}
    return document
