"""Which keys a request for several files or folders means, and their new names. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, NamedTuple

from garage_lite.core.model.ordering import Search


class Item(NamedTuple):
    """A file, or a folder if it ends with a slash, and its new name in a move or copy."""

    source: bytes
    target: bytes = b""

    @property
    def is_folder(self) -> bool:
        return self.source[-1:] in (b"", b"/")


def paths_to(key: bytes) -> Iterator[bytes]:
    """Yield the folders that contain a key, outermost first, and then the key."""
    end = 0
    while 0 < (end := key.find(b"/", end) + 1) < len(key):
        yield key[:end]
    yield key


def parent_of(key: bytes) -> bytes:
    return b"".join(key.removesuffix(b"/").rpartition(b"/")[:2])


def outermost(keys: Iterable[bytes]) -> list[bytes]:
    """Return the keys in order, without those that are in a folder among them."""
    chosen = set(keys)
    return sorted(key for key in chosen if sum(path in chosen for path in paths_to(key)) == 1)


@dataclass(frozen=True)
class Selection:
    items: tuple[Item, ...]
    """In key order. None of them is inside another."""
    is_contents: bool = False
    """Whether the only item is a folder that stays, and whose entries are selected."""
    search: str = ""
    """With `is_contents`, only the entries at any depth that this finds are selected."""
    excluded: frozenset[bytes] = frozenset()

    @classmethod
    def of_keys(
        cls, keys: Iterable[bytes], to: bytes | None = None, name: bytes | None = None
    ) -> Selection:
        """Select files and folders. In the folder `to`, each keeps its name unless given one."""
        sources = outermost(keys)
        if to is None:
            return cls(tuple(map(Item, sources)))
        return cls(tuple(Item(key, to + (name or key[len(parent_of(key)) :])) for key in sources))

    @classmethod
    def of_contents(
        cls, folder: bytes, search: str, excluded: Collection[bytes], to: bytes = b""
    ) -> Selection:
        """Select the entries of a folder. They keep their paths below it."""
        return cls((Item(folder, to),), True, search, frozenset(excluded))

    @cached_property
    def _by_source(self) -> dict[bytes, Item]:
        return {item.source: item for item in self.items}

    @cached_property
    def _search(self) -> Search:
        return Search(self.search)

    def item_of(self, key: bytes) -> Item | None:
        """Return the item through which a file or folder is selected, if it is."""
        if not self.is_contents:
            return next(filter(None, map(self._by_source.get, paths_to(key))), None)
        (item,) = self.items
        if key == item.source or not key.startswith(item.source):
            return None
        if not self.excluded.isdisjoint(paths_to(key)):
            return None
        if not self._search:
            return item
        path = key[len(item.source) :]
        names = [path] if "/" in self.search else path.split(b"/")
        return item if any(map(self._search.is_in, names)) else None

    def target_of(self, key: bytes) -> bytes | None:
        item = self.item_of(key)
        return None if item is None else item.target + key[len(item.source) :]

    def apart_from_target(self) -> tuple[Selection, bytes | None]:
        """Leave a destination below the selected contents out, so that nothing moves twice.

        Also returns the outermost selected folder that is or contains the destination. If that
        folder exists, it would go into itself.
        """
        source, target = self.items[0]
        if not self.is_contents or target == source or not target.startswith(source):
            return self, None
        around = next(filter(self.item_of, paths_to(target)), None)
        return replace(self, excluded=self.excluded | {around or target}), around

    def refusal(self, *, is_same_bucket: bool) -> str | None:
        """Return why the items can't be moved or copied at all, if there is such a reason."""
        if any(len(set(names)) < len(self.items) for names in zip(*self.items, strict=True)):
            return "overlapping"
        for item in self.items if is_same_bucket else ():
            if item.source == item.target:
                return "same_place"
            if item.is_folder and item.target.startswith(item.source):
                if self.excluded.isdisjoint(paths_to(item.target)):
                    return "into_itself"
            elif self.item_of(item.target) is not None:
                return "overlapping"
        return None

    def pack(self) -> list[Any]:
        items = [[item.source.decode(), item.target.decode()] for item in self.items]
        return [items, self.is_contents, self.search, sorted(map(bytes.decode, self.excluded))]

    @classmethod
    def unpack(cls, data: Sequence[Any]) -> Selection:
        pairs, is_contents, search, excluded = data
        items = tuple(Item(source.encode(), target.encode()) for source, target in pairs)
        return cls(items, is_contents, search, frozenset(map(str.encode, excluded)))


def overlap(ones: Collection[bytes], others: Collection[bytes]) -> bool:
    """Return whether a file or folder of one collection is, or contains, one of the other."""

    def any_inside(inner: Collection[bytes], outer: set[bytes]) -> bool:
        return any(b"" in outer or not outer.isdisjoint(paths_to(key)) for key in inner)

    return any_inside(ones, set(others)) or any_inside(others, set(ones))
