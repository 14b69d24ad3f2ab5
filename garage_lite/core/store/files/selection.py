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
        is_whole_bucket = not self.source
        return is_whole_bucket or self.source.endswith(b"/")


class ApartFromTarget(NamedTuple):
    """The result of `Selection.apart_from_target`."""

    selection: Selection
    enclosing_folder: bytes | None
    """The outermost folder that was selected, and that is or contains the destination. If this
    folder exists, the request would move it into itself."""


def paths_to(key: bytes) -> Iterator[bytes]:
    """Yield the folders that contain a key, outermost first, and then the key."""
    folder = b""
    *folder_names, _ = key.removesuffix(b"/").split(b"/")
    for name in folder_names:
        folder += name + b"/"
        yield folder
    yield key


def parent_of(key: bytes) -> bytes:
    """Return the folder that contains a file or folder. The top of a bucket is the empty key."""
    parent, slash, _ = key.removesuffix(b"/").rpartition(b"/")
    return parent + slash


def outermost(keys: Iterable[bytes]) -> list[bytes]:
    """Return the keys in order, without those that are in a folder among them."""
    chosen = set(keys)
    return sorted(key for key in chosen if chosen.intersection(paths_to(key)) == {key})


@dataclass(frozen=True)
class Selection:
    """The files and folders that one request deletes, moves, copies or restores."""

    items: tuple[Item, ...]
    """In key order. None of them is inside another."""
    is_contents: bool = False
    """Whether the only item is a folder that stays, and whose entries are selected."""
    search: str = ""
    """With `is_contents`, only the entries at any depth that this finds are selected."""
    excluded: frozenset[bytes] = frozenset()
    """With `is_contents`, these files and folders are left out."""

    @classmethod
    def of_keys(
        cls, keys: Iterable[bytes], to: bytes | None = None, name: bytes | None = None
    ) -> Selection:
        """Select files and folders. In the folder `to`, each keeps its name unless given one."""
        sources = outermost(keys)
        if to is None:
            return cls(tuple(map(Item, sources)))
        items = []
        for key in sources:
            new_name = name or key.removeprefix(parent_of(key))
            items.append(Item(key, to + new_name))
        return cls(tuple(items))

    @classmethod
    def of_contents(
        cls, folder: bytes, search: str, excluded: Collection[bytes], to: bytes = b""
    ) -> Selection:
        """Select the entries of a folder. They keep their paths below it."""
        items = (Item(folder, to),)
        return cls(items, is_contents=True, search=search, excluded=frozenset(excluded))

    @cached_property
    def _by_source(self) -> dict[bytes, Item]:
        return {item.source: item for item in self.items}

    @cached_property
    def _search(self) -> Search:
        return Search(self.search)

    def item_of(self, key: bytes) -> Item | None:
        """Return the item through which a file or folder is selected, if it is."""
        if self.is_contents:
            (folder,) = self.items
            return folder if self._is_selected_entry(folder.source, key) else None
        for path in paths_to(key):
            if path in self._by_source:
                return self._by_source[path]
        return None

    def _is_selected_entry(self, folder: bytes, key: bytes) -> bool:
        """Return whether a key is inside the folder, is not excluded, and matches any search."""
        is_inside = key != folder and key.startswith(folder)
        if not is_inside or self._is_excluded(key):
            return False
        if not self._search:
            return True
        path = key.removeprefix(folder)
        if "/" in self.search:
            return self._search.is_in(path)
        # A folder whose name matches is selected with everything in it.
        return any(map(self._search.is_in, path.split(b"/")))

    def _is_excluded(self, key: bytes) -> bool:
        return not self.excluded.isdisjoint(paths_to(key))

    def target_of(self, key: bytes) -> bytes | None:
        """Return the new name of a key, or None if the key is not selected."""
        item = self.item_of(key)
        return None if item is None else item.target + key.removeprefix(item.source)

    def apart_from_target(self) -> ApartFromTarget:
        """Exclude a destination that lies in the selected contents, so that nothing moves twice."""
        item = self.items[0]
        is_target_inside = item.target != item.source and item.target.startswith(item.source)
        if not (self.is_contents and is_target_inside):
            return ApartFromTarget(self, enclosing_folder=None)
        enclosing_folder = next(filter(self.item_of, paths_to(item.target)), None)
        left_out = item.target if enclosing_folder is None else enclosing_folder
        return ApartFromTarget(replace(self, excluded=self.excluded | {left_out}), enclosing_folder)

    def refusal(self, *, is_same_bucket: bool) -> str | None:
        """Return why the items can't be moved or copied at all, if there is such a reason.

        "overlapping"   two items have the same old or new name, or a new name is itself selected
        "same_place"    an item would keep its name
        "into_itself"   a folder's destination is inside it, and is not excluded
        """
        sources = {item.source for item in self.items}
        targets = {item.target for item in self.items}
        if len(sources) < len(self.items) or len(targets) < len(self.items):
            return "overlapping"
        if not is_same_bucket:
            return None
        for item in self.items:
            if item.source == item.target:
                return "same_place"
            if item.is_folder and item.target.startswith(item.source):
                if not self._is_excluded(item.target):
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
        has_whole_bucket = b"" in outer
        return any(has_whole_bucket or not outer.isdisjoint(paths_to(key)) for key in inner)

    return any_inside(ones, set(others)) or any_inside(others, set(ones))
