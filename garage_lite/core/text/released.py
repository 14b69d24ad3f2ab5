"""Gives codes to the messages that releases up to 0.3.0 store and send without one.

The sentences here are frozen copies: they never change, whatever becomes of today's messages. This
is the only module that may match the product's own wording. Call it where a text is loaded or
received, and test `code_of` from there on.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.text.coded import code_of, restored, with_code

_BEGINNINGS: Final = {
    "backup.incomplete": "The backup is incomplete.",
    "backup.older_damage": "The generation from",
    "import.same_content": "The same content was already here,",
    "recovery.from_backup": "backup: ",
    "recovery.missed_collection": "it was offline for too long",
    "recovery.out_of_date": "its metadata is new or out of date",
    "metadata.read_only": "the node started with its metadata on a read-only file system",
}
_PARTS: Final = {
    "backup.needs_force": " --force",
    "disk.storage_limit": "storage limit reached: node",
    "request.unknown_fields": " has unknown fields: ",
}
_BACKUP_PROBLEMS: Final = {
    "encrypted objects need it": "backup.key_unreadable",
    "The node has a loss that is not accepted yet": "backup.own_loss",
    "has a loss that is not accepted yet": "backup.member_loss",
    "Too few nodes were reachable": "backup.too_few_nodes",
    "no reachable node": "backup.blocks_unreachable",
}
_PASSING_DNS_ERRORS: Final = (
    "HTTP status",
    "The provider refuses the user name or the password.",
    "The provider does not accept updates from this program.",
)
SETUP_CODE: Final = "Setup code: "
"""Precedes the setup code in the log. A report leaves the code out, also in a release's lines."""


def received(text: str, code: object = None) -> str:
    """Return a stored or transmitted message with its code.

    `code` is the `code_json` that came with the text. Without one, a released sentence gets the
    code that it has today, and any other text stays plain.
    """
    if code_of(text := restored(text, code)):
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
    """Return a message in words from which `received` gets its code back.

    This is for a format that has no room for a code, because released readers reject more fields.
    """
    code = code_of(text) or ""
    words = _BEGINNINGS.get(code) or _PARTS.get(code)
    return text if not words or code_of(received("".join(text))) == code else f"{words} ({text})"


def may_have_passed(dns_error: str) -> bool:
    """Return whether a stop of dynamic DNS that version 0.2.0 stored may have had a passing cause.

    It stopped after most HTTP statuses, reported 401 and 403 as a bad login, and sent OVH a request
    that is answered with `badsys`.
    """
    return any(part in dns_error for part in _PASSING_DNS_ERRORS)
