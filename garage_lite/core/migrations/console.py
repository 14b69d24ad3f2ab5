"""Migrations of the console's files."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def wizard_drafts(drafts: dict[str, str]) -> dict[str, str]:
    """Up to 0.3.0, the wizard had only the long path, which the field `more` now chooses. An owner
    who had already chosen a disk stays on it."""
    if drafts.get("path") and "more" not in drafts:
        return {**drafts, "more": "yes"}
    return drafts


def audit_entry(entry: dict[str, Any]) -> dict[str, Any]:
    """0.1.0 recorded no account, because only the node's administrator could log in."""
    return {"account": "admin", **entry}


def with_audit_details(
    entry: dict[str, Any], details_of: Callable[[str, dict[str, Any]], dict[str, Any]]
) -> dict[str, Any]:
    """0.1.0 (data format 1) recorded no names, but only the id in the request's URL.

    `details_of` finds the names for an action and its fields. It needs a running node, which the
    console may not have when it loads the log, so this migration runs when an entry is shown.
    """
    if "details" in entry:
        return entry
    return {**entry, "details": details_of(entry.get("action", ""), {"id": entry.get("about")})}
