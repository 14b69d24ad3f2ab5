"""Migrations of what a node stores about its backups. The backups themselves are never changed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from garage_lite.core.codec import decode, row_decoder
from garage_lite.core.migrations.messages import with_sentence_code
from garage_lite.core.text.message import templates_in, with_templates

FOLDER_ROW: Final = "backups"
"""The whole record of 0.1.0, which had a single backup folder:

    [[address, interval_s, since_ms, good_ms, run], last good backup, the folder's failure]
"""
FORMER_PASSPHRASE: Final = "\0former "
"""Up to 0.7.0, a former passphrase is an entry of its own, whose key adds this to the address."""
UNNUMBERED_SNAPSHOT: Final = "backup-snapshot"
"""The folder in `metadata_dir` that an interrupted backup of 0.2.0 or older has left behind."""

_TAG: Final = 1
_DEFAULTS: Final = (None, 0, 0, 0, None, None)
"""Those of a destination's good_ms, run, objects, size, failure and verification."""
_OBJECTS: Final = 5
_SIZE: Final = 6
_FAILURE: Final = 7
_VERIFICATION: Final = 8


@row_decoder
def backup_record(row: bytes | None, get: Callable[[str], bytes | None]) -> list[Any]:
    """Return the destinations, the last good backup and the codes of their messages.

    `row` is the row of the destinations, and `get` reads another row of the node's state. Raises
    StorageFailed if one of them is damaged, because its schedule must not count as removed.

        0.1.0           only FOLDER_ROW
        0.2.0           FOLDER_ROW, and [destinations]
        0.3.0           FOLDER_ROW, and [destinations, last good backup]
        0.4.0 to 0.6.0  FOLDER_ROW, and [destinations, last good backup, codes]
        current         [destinations, last good backup, codes, true]

    Releases up to 0.6.0 write both rows together, so the rows differ only if 0.1.0 ran last, after
    a failed update. FOLDER_ROW is then the newer one. With the `true` it is not read at all.
    """
    fields = decode(row, _TAG) if row else [[]]
    if fields[3:4] == [True]:
        return fields[:3]
    stored, good, codes, *_ = *fields, None, None
    schedules = [_with_defaults(each) for each in stored]
    if folder_row := get(FOLDER_ROW):
        folder, last_good, failure = decode(folder_row, _TAG)
        if not good or good[:4] != last_good:
            good = last_good and [*last_good, []]  # 0.1.0 left out no buckets.
        schedules = _with_folder(schedules, folder, failure, good)
    schedules = with_templates(schedules, codes)
    for each in schedules:
        for result in (each[_FAILURE], each[_VERIFICATION]):
            if result and result[1]:
                result[1] = with_sentence_code(result[1])
    return [schedules, good, templates_in(schedules)]


def _with_defaults(schedule: list[Any]) -> list[Any]:
    address, interval_s, since_ms, *optional = schedule
    return [address, interval_s, since_ms, *optional, *_DEFAULTS[len(optional) :]]


def _with_folder(
    schedules: list[list[Any]], folder: list[Any] | None, failure: Any, good: list[Any] | None
) -> list[list[Any]]:
    """Return the destinations after 0.1.0 has kept, replaced or removed the first folder."""
    folders = [each for each in schedules if each[0].startswith("/")]
    if folder is None:
        return [each for each in schedules if each not in folders]
    address, _, _, good_ms, _ = folder
    same = next((each for each in folders if each[0] == address), None)
    new = [*folder, *same[len(folder) :]] if same else _with_defaults(folder)
    new[_FAILURE] = failure
    if good and good[:2] == [good_ms, address]:
        new[_OBJECTS], new[_SIZE] = good[2:4]
    if not folders:
        return [*schedules, new]
    replaced = same or folders[0]
    return [new if each is replaced else each for each in schedules]


def backup_secrets(document: Any) -> Any:
    """Move the former passphrases into the list `former` of their destination's entry."""
    if not isinstance(document, dict):
        return document
    converted: dict[str, Any] = {}
    for key, entry in document.items():
        address, is_former, _ = key.partition(FORMER_PASSPHRASE)
        own: Any = converted.get(address) if is_former else None
        match own, entry:
            case {"former": list(former)}, {"passphrase": str(passphrase)}:
                converted[address] = {**own, "former": [*former, passphrase]}
            case dict(), {"passphrase": str(passphrase)}:
                converted[address] = {**own, "former": [passphrase]}
            case _:
                converted[key] = entry
    return converted
