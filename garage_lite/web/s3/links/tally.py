"""Counts the files that a visitor can download from a folder and its subfolders.

Anyone with the link can ask for this, and the folder may hold a million files. The count therefore
stops after a fixed number of keys or a fixed time, and is then shown as a lower bound.

The sums of the file index are of no use here, because they include what a link must hide. Each file
is looked up as its download would be: a listing has neither the tags that a policy may ask about,
nor the kind of encryption.
"""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied, NoSuchKey
from garage_lite.core.model.system_files import is_system_file
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.service import Files
from garage_lite.web.i18n import size_text, translate

KEYS_MAX: Final = 1100
"""Enough to say "more than 1,000 files" of a folder that also has some markers and system files."""
TIME_US_MAX: Final = 500_000
"""No further batch starts after this time. It matters on a busy box, and with distant replicas."""
BATCH_KEYS: Final = 100
"""The lookups of a batch run concurrently, so a cluster needs few round trips."""
_THOUSANDS_SEPARATORS: Final = {"en": ",", "fr": "\u202f"}


class Tally(NamedTuple):
    files: int
    size: int
    is_complete: bool
    """False if the count stopped before the last key."""


async def count(files: Files, folder: bytes) -> Tally:
    """Count what the link delivers below a folder. Raises AccessDenied if it may not list it."""
    clock = files.store.clock
    until_us = clock.monotonic_us() + TIME_US_MAX
    sizes: list[int] = []
    marker = START
    for _ in range(KEYS_MAX // BATCH_KEYS):
        page = await files.list_shown(folder, marker, BATCH_KEYS)
        keys = [entry.key for entry in page.entries if _is_listed_as_file(entry.key)]
        found = await asyncio.gather(*(_delivered_size(files, key) for key in keys))
        sizes += [size for size in found if size is not None]
        if page.next is None or clock.monotonic_us() >= until_us:
            break
        marker = page.next
    return Tally(len(sizes), sum(sizes), is_complete=page.next is None)


def _is_listed_as_file(key: bytes) -> bool:
    return not key.endswith(b"/") and not is_system_file(key)


async def _delivered_size(files: Files, key: bytes) -> int | None:
    """Return a file's size, or None if the link would refuse its download."""
    try:
        version = (await files.stat(key)).version
    except AccessDenied, NoSuchKey:
        return None
    return None if version.meta.needs_customer_key else version.size


def describe(tally: Tally, language: str) -> list[str]:
    """Return the number of files and their size as texts. A lower bound of 0 is left out."""
    files, size = tally.files, tally.size
    if not tally.is_complete:
        files, size = _round_number_below(files), _round_number_below(size)
    number = f"{files:,}".replace(",", _THOUSANDS_SEPARATORS[language])
    amount = size_text(language, size)
    if tally.is_complete:
        return [translate(language, "links.files", n=files, number=number), amount]
    texts = []
    if files:
        texts.append(translate(language, "links.files_more", n=files, number=number))
    if files and size:
        texts.append(translate(language, "links.size_more", size=amount))
    return texts


def _round_number_below(counted: int) -> int:
    """Return the greatest number with two significant digits below `counted`, or 0.

    It is strictly less, because the keys that were not read may all be hidden. `size_text` shows
    two digits or more, and so never rounds it up.
    """
    below = max(0, counted - 1)
    step: int = 10 ** max(0, len(str(below)) - 2)
    return below - below % step
