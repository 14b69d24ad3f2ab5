"""Finds the existing folder that a typed name means.

macOS stores `É` as two characters where keyboards type one, and names gain spaces when they are
pasted. Keys are exact bytes, so each spelling would be another folder that looks the same.

A folder can have a million entries, so it is not read as a whole. The search lists the entries that
begin like the name. Only where those exceed a page does it try each spelling of the next letter.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable, Sequence
from itertools import islice, product
from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.text.coded import coded
from garage_lite.core.text.normalize import composed, trim

PAGE_ENTRIES: Final = 50
PAGES_MAX: Final = 100
"""The pages that the search for one name may read."""
SPELLINGS_MAX: Final = 16


class Found(NamedTuple):
    existing: str
    """The part of the path that exists, as it is stored. It is empty or ends with a slash."""
    new: str
    """The folders below it that don't exist yet."""

    @property
    def folder(self) -> str:
        return self.existing + self.new


class FolderNames:
    """Looks up folders in one bucket for one request."""

    def __init__(
        self,
        listing: Listing,
        bucket: Bucket,
        may_list: Callable[[bytes], bool],
        given: Iterable[str],
    ) -> None:
        """Only the prefixes that `may_list` accepts are read. The folders in `given` were given to
        the asker, and count as existing even if they are empty or their parent is not listed."""
        self._listing, self._bucket, self._may_list = listing, bucket, may_list
        self._given = list(given)
        self._children: dict[tuple[str, str], str | None] = {}

    async def typed(self, parent: str, text: str) -> Found:
        """Find a path that somebody typed below the exact folder `parent`. Stray spaces and slashes
        are dropped, and so is the bucket's name in front of an existing folder.

        Raises InvalidArgument if a name matches several folders and none exactly.
        """
        names = text.strip("/").split("/") if text.strip("/") else []
        found = await self._walk(parent, names, is_typed=True)
        first, _, rest = found.new.partition("/")
        if not found.existing and rest and self._bucket.aliases.get(first):
            after = next(index for index, name in enumerate(names) if trim(name)) + 1
            if (inside := await self._walk("", names[after:], is_typed=True)).existing:
                return inside
        return found

    async def uploaded(self, parent: str, path: str) -> Found:
        """Like `typed`, for a folder from somebody's disk. New names stay as they are."""
        return await self._walk(parent, path.removesuffix("/").split("/"), is_typed=False)

    async def has(self, parent: str, name: str) -> bool:
        """Return whether a subfolder has one of the `spellings` of a name."""
        return any([await self._exists(parent, each) for each in spellings(name)])

    async def granted(self, text: str) -> str:
        """Return the folder of a grant, in which `alice` and `/alice/*` mean `alice/`, and `*` the
        whole bucket. Raises InvalidArgument, also for a pattern or an address."""
        if trim(text).startswith("s3://"):
            raise InvalidArgument(
                "Give the prefix without s3:// and the bucket's name, as in alice/."
            )
        if not trim(text).strip("/*"):
            is_name = "*/" in text and not (found := await self.typed("", text)).new
            return found.folder if is_name else ""
        path = checked_text(re.sub(r"/\*\s*$", "", text))
        try:
            found = await self.typed("", path)
        except Unavailable:
            if not path.isascii():
                raise
            found = Found("", f"{trim(path).strip('/')}/")  # ASCII has one normalization.
        if not found.folder or re.search(r"[*?\x00-\x1f\x7f-\x9f]|\$\{", found.new):
            raise InvalidArgument(
                coded(
                    "account.not_folder",
                    "No folder has this name. Give a whole folder, not a pattern with * or ?.",
                )
            )
        return checked_text(found.folder)

    async def _walk(self, parent: str, names: Sequence[str], *, is_typed: bool) -> Found:
        for index, name in enumerate(names):
            if (parent, name) not in self._children:
                self._children[parent, name] = await self._child(parent, name)
            if (child := self._children[parent, name]) is not None:
                parent += f"{child}/"
            elif trim(name) or not is_typed:
                rest = filter(None, map(trim, names[index:])) if is_typed else names[index:]
                return Found(parent, "".join(f"{each}/" for each in rest))
        return Found(parent, "")

    async def _child(self, parent: str, name: str) -> str | None:
        """Return the stored name of the subfolder that `name` means."""
        inside = (each[len(parent) :] for each in self._given if each.startswith(parent))
        seen = {each.partition("/")[0] for each in inside if each}
        for exact in dict.fromkeys([name, trim(name) or name]):
            if exact in seen or await self._exists(parent, exact):
                return exact
        if not (wanted := _comparable(name)):
            return None
        seen |= await self._beginning_like(parent, wanted)
        matches = [each for each in seen if _comparable(each) == wanted]
        closest = [each for each in matches if composed(each) == composed(name)] or matches
        if len(closest) > 1:
            raise InvalidArgument(
                coded(
                    "folder.ambiguous",
                    "Several folders look like {name}. Choose one from the list, or rename one.",
                    name=trim(name),
                )
            )
        return next(iter(closest), None)

    async def _exists(self, parent: str, name: str) -> bool:
        prefix = f"{parent}{name}/".encode()
        if not self._may_list(prefix):
            return False
        page = await self._listing.objects(self._bucket.id, prefix=prefix, delimiter=b"/", limit=1)
        return bool(page.entries or page.prefixes)

    async def _beginning_like(self, parent: str, name: str) -> set[str]:
        """Return some subfolders, among them the spellings of `name`."""
        letters, found = [_spellings(each) for each in _letters(name)], set[str]()
        # After the last letter come the slash or a space.
        letters.append(["/", " ", "\u00a0"])
        waiting = [(" ", 0), ("", 0)]
        for _ in range(PAGES_MAX):
            if not waiting:
                break
            start, at = waiting.pop()
            while at < len(letters) and len(letters[at]) == 1:
                start, at = start + letters[at][0], at + 1
            if not self._may_list(prefix := (parent + start).encode()):
                continue
            page = await self._listing.objects(
                self._bucket.id, prefix=prefix, delimiter=b"/", limit=PAGE_ENTRIES
            )
            keys = [*page.prefixes, *(each.key for each in page.entries)]
            paths = (each.decode(errors="replace")[len(parent) :] for each in keys)
            found.update(each.partition("/")[0] for each in paths if "/" in each)
            if page.next is not None and at < len(letters):
                waiting += ((start + each, at + 1) for each in letters[at])
        return found


def checked_text(path: str) -> str:
    """Return a path that can be part of a key. Raises InvalidArgument."""
    if re.search("[\ud800-\udfff]", path) or len(path.encode()) > KEY_BYTES_MAX:
        raise InvalidArgument(
            coded(
                "folder.invalid",
                "A folder's path must be valid text of at most {n} bytes.",
                n=KEY_BYTES_MAX,
            )
        )
    return path


def spellings(name: str) -> list[str]:
    """Return the name, its composed and decomposed forms, and the first few mixtures of these."""
    mixed = islice(product(*map(_spellings, _letters(composed(name)))), SPELLINGS_MAX)
    forms = (name, composed(name), unicodedata.normalize("NFD", name), *map("".join, mixed))
    return list(dict.fromkeys(forms))


def _comparable(name: str) -> str:
    return composed(trim(name))


def _letters(name: str) -> list[str]:
    """Split a composed name into letters, each with its accents."""
    letters: list[str] = []
    for character in name:
        if letters and unicodedata.combining(character):
            letters[-1] += character
        else:
            letters.append(character)
    return letters


def _spellings(letter: str) -> list[str]:
    """Return the letter composed, decomposed, and with any one of its accents apart."""
    parts = unicodedata.normalize("NFD", letter)
    partly = (composed(parts[:at] + parts[at + 1 :]) + parts[at] for at in range(1, len(parts)))
    return sorted({letter, parts, *(each for each in partly if composed(each) == letter)})
