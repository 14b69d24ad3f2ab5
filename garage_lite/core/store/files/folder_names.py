"""Finds the existing folder that a typed name means.

macOS stores `É` as two characters where keyboards type one, and names gain spaces when they are
pasted. Keys are exact bytes, so each spelling would be another folder that looks the same.

A folder can have a million entries, so it is not read as a whole. The search lists the entries that
begin like the name. Only where those exceed a page does it try each spelling of the next letter.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, product
from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.text.message import coded
from garage_lite.core.text.normalize import composed, trim

PAGE_ENTRIES: Final = 50
PAGES_MAX: Final = 100
"""The pages that the search for one name may read."""
SPELLINGS_MAX: Final = 16
_AFTER_NAME: Final = ["/", " ", "\u00a0"]
"""In a key, a folder's last letter is followed by the slash or by a stray space."""
_PATTERN_OR_CONTROL: Final = re.compile(r"[*?\x00-\x1f\x7f-\x9f]|\$\{")
"""Finds a policy's wildcards and variables, and control characters."""


class Found(NamedTuple):
    """A folder's path, divided where it stops existing."""

    existing: str
    """The part of the path that exists, as it is stored. It is empty or ends with a slash."""
    new: str
    """The folders below it that don't exist yet."""

    @property
    def folder(self) -> str:
        return self.existing + self.new


class _Beginning(NamedTuple):
    """One spelling of the first letters of a name."""

    text: str
    letter_count: int

    def plus(self, letter: str) -> _Beginning:
        return _Beginning(self.text + letter, self.letter_count + 1)

    def until_next_choice(self, letters: list[list[str]]) -> _Beginning:
        """Return this beginning with all the next letters that have only one spelling."""
        beginning = self
        for choices in letters[self.letter_count :]:
            if len(choices) > 1:
                break
            beginning = beginning.plus(choices[0])
        return beginning


class FolderNames:
    """Looks up folders in one bucket for one request."""

    def __init__(
        self,
        listing: Listing,
        bucket: Bucket,
        may_list: Callable[[bytes], bool],
        granted_folders: Iterable[str],
    ) -> None:
        """Only the prefixes that `may_list` accepts are read. The user's `granted_folders` count as
        existing, even if they are empty or their parent may not be listed."""
        self._listing = listing
        self._bucket = bucket
        self._may_list = may_list
        self._granted_folders = list(granted_folders)
        self._children: dict[tuple[str, str], str | None] = {}

    async def typed(self, parent: str, text: str) -> Found:
        """Find a path that somebody typed below the exact folder `parent`. Stray spaces and slashes
        are dropped, and so is the bucket's name in front of an existing folder.

        Raises InvalidArgument if a name matches several folders and none exactly.
        """
        path = text.strip("/")
        names = path.split("/") if path else []
        as_typed = await self._walk(parent, names, is_typed=True)

        first_name, _, rest = as_typed.new.partition("/")
        may_begin_with_bucket = not as_typed.existing and self._bucket.aliases.get(first_name)
        if may_begin_with_bucket and rest:
            bucket_index = next(index for index, name in enumerate(names) if trim(name))
            without_bucket = await self._walk("", names[bucket_index + 1 :], is_typed=True)
            if without_bucket.existing:
                return without_bucket
        return as_typed

    async def uploaded(self, parent: str, path: str) -> Found:
        """Like `typed`, for a folder from somebody's disk. New names stay as they are."""
        return await self._walk(parent, path.removesuffix("/").split("/"), is_typed=False)

    async def has(self, parent: str, name: str) -> bool:
        """Return whether a subfolder has one of the `spellings` of a name."""
        return any([await self._exists(parent, each) for each in spellings(name)])

    async def granted(self, text: str) -> str:
        """Return the prefix that a person means by the folder of a grant. It need not exist yet.

        `alice` and `/alice/*` mean `alice/`, and `*` the empty prefix of the whole bucket. Raises
        InvalidArgument, also for a pattern or an address, and Unavailable.
        """
        if trim(text).startswith("s3://"):
            raise InvalidArgument(
                "Give the prefix without s3:// and the bucket's name, as in alice/."
            )
        if not trim(text).strip("/*"):
            return await self._folder_of_stars(text)

        path = checked_text(re.sub(r"/\*\s*$", "", text))
        try:
            match = await self.typed("", path)
        except Unavailable:
            # Without a listing, an ASCII name is taken as typed. Another has several Unicode forms.
            if not path.isascii():
                raise
            match = Found(existing="", new=f"{trim(path).strip('/')}/")
        # A folder that exists may have any name. In a new one, a wildcard would not expand.
        if not match.folder or _PATTERN_OR_CONTROL.search(match.new):
            raise InvalidArgument(
                coded(
                    "account.not_folder",
                    "No folder has this name. Give a whole folder, not a pattern with * or ?.",
                )
            )
        return checked_text(match.folder)

    async def _folder_of_stars(self, text: str) -> str:
        """Return the folder of a grant whose text has nothing but `*` and `/`.

        That is the whole bucket, unless a folder really has a name such as `*/`.
        """
        if "*/" not in text:
            return ""
        match = await self.typed("", text)
        return "" if match.new else match.folder

    async def _walk(self, parent: str, names: Sequence[str], *, is_typed: bool) -> Found:
        """Follow the names down from `parent` for as long as they match existing folders.

        The remaining names are new. Typed ones lose their stray spaces, and are dropped if blank.
        """
        for index, name in enumerate(names):
            if (parent, name) not in self._children:
                self._children[parent, name] = await self._child(parent, name)
            child = self._children[parent, name]
            if child is not None:
                parent += f"{child}/"
                continue
            if is_typed and not trim(name):
                continue

            new_names = names[index:]
            if is_typed:
                new_names = [trim(each) for each in new_names if trim(each)]
            return Found(existing=parent, new="/".join(new_names) + "/")
        return Found(existing=parent, new="")

    async def _child(self, parent: str, name: str) -> str | None:
        """Return the stored name of the subfolder that `name` means, if there is one.

        The exact name comes first, then the name without stray spaces, then other spellings.
        """
        granted = self._granted_children(parent)
        exact_names = [name]
        if trim(name) not in ("", name):
            exact_names.append(trim(name))
        for exact in exact_names:
            if exact in granted or await self._exists(parent, exact):
                return exact

        comparable = _comparable(name)
        if not comparable:
            return None
        listed = await self._beginning_like(parent, comparable)
        return _closest_match(name, granted | listed)

    def _granted_children(self, parent: str) -> set[str]:
        """Return the names of the subfolders that are granted folders, or lead to one."""
        names = set()
        for folder in self._granted_folders:
            if folder != parent and folder.startswith(parent):
                name, _, _ = folder.removeprefix(parent).partition("/")
                names.add(name)
        return names

    async def _exists(self, parent: str, name: str) -> bool:
        """Return whether a subfolder has exactly this name, and the user may list it."""
        prefix = f"{parent}{name}/".encode()
        if not self._may_list(prefix):
            return False
        page = await self._listing.objects(self._bucket.id, prefix=prefix, delimiter=b"/", limit=1)
        return bool(page.entries or page.prefixes)

    async def _beginning_like(self, parent: str, name: str) -> set[str]:
        """Return the names of some subfolders, among them the spellings of `name`.

        One page is read for each beginning of the name. If more entries begin like that, the search
        goes on with each spelling of the next letter. It gives up after `PAGES_MAX` beginnings.
        """
        letters = [*map(_spellings, _letters(name)), _AFTER_NAME]
        # The stored name may begin with a stray space.
        waiting = [_Beginning(" ", letter_count=0), _Beginning("", letter_count=0)]
        names = set[str]()
        for _ in range(PAGES_MAX):
            if not waiting:
                break
            beginning = waiting.pop().until_next_choice(letters)
            prefix = (parent + beginning.text).encode()
            if not self._may_list(prefix):
                continue
            page = await self._listing.objects(
                self._bucket.id, prefix=prefix, delimiter=b"/", limit=PAGE_ENTRIES
            )
            keys = [*page.prefixes, *(entry.key for entry in page.entries)]
            names.update(_subfolder_names(parent, keys))
            if page.next is not None and beginning.letter_count < len(letters):
                waiting += map(beginning.plus, letters[beginning.letter_count])
        return names


def _subfolder_names(parent: str, keys: Iterable[bytes]) -> Iterator[str]:
    """Yield the name of the subfolder of `parent` for each key that is in one."""
    for key in keys:
        name, slash, _ = key.decode(errors="replace").removeprefix(parent).partition("/")
        if slash:
            yield name


def _closest_match(name: str, candidates: Iterable[str]) -> str | None:
    """Return the candidate that looks like `name`, preferring one with the same stray spaces.

    Raises InvalidArgument if several are equally close, because a guess could be the wrong folder.
    """
    comparable = _comparable(name)
    matches = [each for each in candidates if _comparable(each) == comparable]
    with_same_spaces = [each for each in matches if composed(each) == composed(name)]
    closest = with_same_spaces or matches
    if len(closest) > 1:
        raise InvalidArgument(
            coded(
                "folder.ambiguous",
                t"Several folders look like {trim(name)}. Choose one from the list, or rename one.",
                names="name",
            )
        )
    return next(iter(closest), None)


def checked_text(path: str) -> str:
    """Return a path that can be part of a key. Raises InvalidArgument."""
    if re.search("[\ud800-\udfff]", path) or len(path.encode()) > KEY_BYTES_MAX:
        raise InvalidArgument(
            coded(
                "folder.invalid",
                t"A folder's path must be valid text of at most {KEY_BYTES_MAX} bytes.",
                names="n",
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
    forms = {letter, parts}
    for index in range(1, len(parts)):
        accent = parts[index]
        form = composed(parts[:index] + parts[index + 1 :]) + accent
        if composed(form) == letter:  # The order of some accents makes another letter.
            forms.add(form)
    return sorted(forms)
