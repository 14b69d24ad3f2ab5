"""Finds the codes of the messages in stored records.

Releases up to 0.3.0 stored messages without a code. Their sentences here are frozen copies, which
never change when today's messages are reworded. Only migrations may match the product's wording.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.text.message import code_of, with_code

CODES_MEMBER: Final = "messageCodes"
"""The member of a JSON record that has the codes of its messages (core/records.py)."""

_BEGINNINGS: Final = {
    "backup.incomplete": "The backup is incomplete.",
    "backup.older_damage": "The generation from",
    "recovery.from_backup": "backup: ",
    "recovery.missed_collection": "it was offline for too long",
    "recovery.out_of_date": "its metadata is new or out of date",
    "metadata.read_only": "the node started with its metadata on a read-only file system",
}
_PARTS: Final = {
    "backup.needs_force": " --force",
    "disk.storage_limit": "storage limit reached: node",
}
_BACKUP_PROBLEMS: Final = {
    "encrypted objects need it": "backup.key_unreadable",
    "The node has a loss that is not accepted yet": "backup.own_loss",
    "has a loss that is not accepted yet": "backup.member_loss",
    "Too few nodes were reachable": "backup.too_few_nodes",
    "no reachable node": "backup.blocks_unreachable",
}


def with_sentence_code(text: str) -> str:
    """Give a known sentence the code that it has today. Any other message stays as it is."""
    if code_of(text):
        return text
    names = [name for name, start in _BEGINNINGS.items() if text.startswith(start)]
    names += [name for name, part in _PARTS.items() if part in text]
    match next(iter(names), None):
        case "backup.incomplete" as name:
            found = (problem for part, problem in _BACKUP_PROBLEMS.items() if part in text)
            return with_code(text, name, problems=" ".join(found))
        case "recovery.from_backup" as name:
            return with_code(text, name, address=text.removeprefix(_BEGINNINGS[name]))
        case str(name):
            return with_code(text, name)
    return text


def recognizable(text: str) -> str:
    """Return a message in words from which `with_sentence_code` gets its code back.

    This is only for 0.6.0, which rejects a row of a recovery that has a field for the code.
    """
    words = _BEGINNINGS.get(code_of(text) or "")
    return text if words is None or text.startswith(words) else f"{words} ({text})"


def event_detail(detail: dict[str, Any]) -> dict[str, Any]:
    """Give its code to the reason of a health event, in a log or in the queue of alerts."""
    match detail:
        case {"reason": str(reason)}:
            return {**detail, "reason": with_sentence_code(reason)}
    return detail


def json_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return the members of a JSON object, with the codes of its messages in CODES_MEMBER.

    From 0.4.0 to 0.7.0, a record begins with its codes, under the name of its next member.
    """
    match pairs:
        case [(first, codes), (second, _), *_] if first == second:
            return {**dict(pairs), CODES_MEMBER: codes}
    return dict(pairs)
