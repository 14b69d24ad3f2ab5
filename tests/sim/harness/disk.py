"""An in-memory disk that distinguishes durable state from state that is only cached.

The disk is a state machine driven by a journal of operations, so any point of a run can be replayed
and the power cut there. A power cut has these effects:

- Of unsynced file content, any subset of the 512-byte sectors survives, regardless of the order of
  the writes.
- If a directory was not synced, each creation, rename or removal of an entry in it is kept or lost
  independently. A rename is one change. A rename between two directories may leave both names, but
  never neither.

A file is freed when nothing refers to it: no handle, no cached or durable name, and no unsynced
change of a directory, from which a power cut could bring it back.
"""

from __future__ import annotations

import copy
import errno
import random
import zlib
from dataclasses import dataclass, field
from typing import Any, Final
from weakref import WeakValueDictionary

SECTOR_BYTES: Final = 512
PAGE_BYTES: Final = 4096
Operation = tuple[str, tuple[Any, ...]]


@dataclass
class Inode:
    number: int
    content: bytearray = field(default_factory=bytearray)
    durable: bytearray = field(default_factory=bytearray)
    pending: list[tuple[int, bytes] | int] = field(default_factory=list)
    """Changes since the last sync: (offset, data) for a write, or the new size for a truncation."""
    holes: set[int] = field(default_factory=set)
    """The numbers of the pages that were punched, and take no space."""

    @property
    def allocated(self) -> int:
        return len(self.content) - PAGE_BYTES * len(self.holes)

    def __deepcopy__(self, memo: dict[int, Any]) -> Inode:
        return Inode(
            self.number,
            self.content.copy(),
            self.durable.copy(),
            self.pending.copy(),
            self.holes.copy(),
        )


Names = dict[str, "Inode | Directory | None"]


@dataclass(eq=False)
class Change:
    """Directory entries that are added, or removed if None, in one atomic step."""

    names: Names
    only_after: tuple[Directory, Change] | None = None
    """The other half of a rename. This change is never durable unless that one is."""


@dataclass(eq=False)
class Directory:
    entries: dict[str, Inode | Directory] = field(default_factory=dict)
    durable: dict[str, Inode | Directory] = field(default_factory=dict)
    pending: list[Change] = field(default_factory=list)

    def change(
        self, names: Names, only_after: tuple[Directory, Change] | None = None
    ) -> tuple[Directory, Change]:
        _apply_names(self.entries, names)
        change = Change(names, only_after)
        self.pending.append(change)
        return self, change

    def make_durable(self, change: Change) -> None:
        if change in self.pending:
            self.pending.remove(change)
            _apply_names(self.durable, change.names)


def _apply_names(entries: dict[str, Inode | Directory], changes: Names) -> None:
    for name, node in changes.items():
        if node is None:
            entries.pop(name, None)
        else:
            entries[name] = node


def _apply_write(content: bytearray, offset: int, data: bytes) -> None:
    if offset >= len(content):
        content += bytes(offset - len(content))
        content += data
    else:
        content[offset : offset + len(data)] = data


def _apply_truncate(content: bytearray, size: int) -> None:
    del content[size:]
    content.extend(bytes(size - len(content)))


class Disk:
    """A disk on which a test can apply operations, inspect the result and cut the power."""

    def __init__(self) -> None:
        self.root = Directory()
        self.inodes: WeakValueDictionary[int, Inode] = WeakValueDictionary()
        self._next = 1
        self._named: list[Inode] | None = None
        """The files that have a name, or None if a name has changed since they were listed."""

    # --- lookups

    def node(self, path: str) -> Inode | Directory:
        found: Inode | Directory = self.root
        for name in path.strip("/").split("/"):
            if not name:
                continue
            if not isinstance(found, Directory):
                raise NotADirectoryError(errno.ENOTDIR, "not a directory", path)
            if name not in found.entries:
                raise FileNotFoundError(errno.ENOENT, "no such file", path)
            found = found.entries[name]
        return found

    def directory(self, path: str) -> Directory:
        found = self.node(path)
        if not isinstance(found, Directory):
            raise NotADirectoryError(errno.ENOTDIR, "not a directory", path)
        return found

    def file(self, path: str) -> Inode:
        found = self.node(path)
        if not isinstance(found, Inode):
            raise IsADirectoryError(errno.EISDIR, "is a directory", path)
        return found

    def _inode(self, number: int) -> Inode:
        """A replay has no handles, so it may write to a freed file. Nothing can read that again."""
        assert number < self._next
        return self.inodes.get(number) or Inode(number)

    def place(self, path: str) -> tuple[Directory, str]:
        parent, _, name = path.rstrip("/").rpartition("/")
        return self.directory(parent), name

    def paths(self, prefix: str = "", within: Directory | None = None) -> dict[str, Inode]:
        """Return all files by path."""
        found: dict[str, Inode] = {}
        for name, node in (within or self.root).entries.items():
            if isinstance(node, Inode):
                found[f"{prefix}/{name}"] = node
            else:
                found.update(self.paths(f"{prefix}/{name}", node))
        return found

    def used_bytes(self) -> int:
        if self._named is None:
            self._named = list({inode.number: inode for inode in self.paths().values()}.values())
        return sum([len(inode.content) - PAGE_BYTES * len(inode.holes) for inode in self._named])

    def fingerprint(self) -> int:
        """Return a hash of the directories and files that a process would find."""
        return _fingerprint(self.root)

    # --- operations, which the caller has already validated

    def apply(self, operation: Operation) -> Any:
        name, arguments = operation
        return getattr(self, "do_" + name)(*arguments)

    def do_create(self, path: str) -> Inode:
        parent, name = self.place(path)
        inode = Inode(self._next)
        self._next += 1
        self.inodes[inode.number] = inode
        parent.change({name: inode})
        self._named = None
        return inode

    def do_make_directory(self, path: str) -> None:
        parent, name = self.place(path)
        parent.change({name: Directory()})

    def do_write(self, number: int, offset: int, data: bytes) -> None:
        inode = self._inode(number)
        _apply_write(inode.content, offset, data)
        inode.pending.append((offset, data))
        if inode.holes:
            inode.holes -= set(range(offset // PAGE_BYTES, -(-(offset + len(data)) // PAGE_BYTES)))

    def do_punch(self, number: int, offset: int, length: int) -> None:
        """Like any write, a hole may be lost in part if it is not synced."""
        inode = self._inode(number)
        end = min(offset + length, len(inode.content))
        if offset < end:
            self.do_write(number, offset, bytes(end - offset))
            inode.holes.update(range(-(-offset // PAGE_BYTES), end // PAGE_BYTES))

    def do_truncate(self, number: int, size: int) -> None:
        inode = self._inode(number)
        _apply_truncate(inode.content, size)
        inode.pending.append(size)
        inode.holes = {page for page in inode.holes if page < size // PAGE_BYTES}

    def do_sync(self, number: int) -> None:
        inode = self._inode(number)
        _apply_sectors(inode.durable, inode.pending, None)
        inode.pending.clear()

    def do_lose(self, number: int) -> None:
        """Model a failed sync: the pending writes are marked clean and never reach the disk."""
        self._inode(number).pending.clear()

    def do_uncache(self, number: int, offset: int, length: int) -> None:
        """Read a range, or with length 0 the rest of the file, from the disk again."""
        inode = self._inode(number)
        end = min(offset + length, len(inode.content)) if length else len(inode.content)
        inode.content[offset:end] = inode.durable[offset:end].ljust(end - offset, b"\0")

    def do_rename(self, source: str, target: str) -> None:
        (old_parent, old), (new_parent, new) = self.place(source), self.place(target)
        node = old_parent.entries[old]
        self._named = None
        if old_parent is new_parent:
            old_parent.change({old: None, new: node})
        else:
            appears = new_parent.change({new: node})
            old_parent.change({old: None}, only_after=appears)

    def do_link(self, source: str, target: str) -> None:
        parent, name = self.place(target)
        parent.change({name: self.file(source)})

    def do_remove(self, path: str) -> None:
        parent, name = self.place(path)
        parent.change({name: None})
        self._named = None

    def do_sync_directory(self, path: str) -> None:
        directory = self.directory(path)
        for change in list(directory.pending):
            if change.only_after is not None:
                other, first = change.only_after
                other.make_durable(first)
            directory.make_durable(change)

    def do_mark(self, _: Any) -> None:
        """Do nothing. A mark exists only in the journal."""

    # --- power cuts

    def copy(self) -> Disk:
        after = Disk()
        after._next = self._next
        after.root, inodes = copy.deepcopy((self.root, dict(self.inodes)))
        after.inodes.update(inodes)
        return after

    def cut(self, chance: random.Random | None, keep: float) -> Disk:
        """Return the disk as it is after a power cut.

        Each unsynced sector and directory change survives with probability `keep` (0 loses all, 1
        keeps all).
        """
        after = Disk()
        after._next = self._next
        made: dict[int, Inode] = {}
        decided: dict[Change, bool] = {}
        after.root = self._cut_directory(self.root, chance, keep, made, decided)
        after.inodes.update(made)
        return after

    def _cut_directory(
        self,
        directory: Directory,
        chance: random.Random | None,
        keep: float,
        made: dict[int, Inode],
        decided: dict[Change, bool],
    ) -> Directory:
        def is_kept(change: Change) -> bool:
            if change not in decided:
                decided[change] = _kept(chance, keep)
            return decided[change]

        names = dict(directory.durable)
        for change in directory.pending:
            first = change.only_after
            if is_kept(change) and (
                first is None or first[1] not in first[0].pending or is_kept(first[1])
            ):
                _apply_names(names, change.names)
        entries: dict[str, Inode | Directory] = {}
        for name, node in names.items():
            if isinstance(node, Directory):
                entries[name] = self._cut_directory(node, chance, keep, made, decided)
            else:
                if node.number not in made:
                    content = bytearray(node.durable)
                    if keep > 0:
                        _apply_sectors(content, node.pending, chance, keep)
                    made[node.number] = Inode(node.number, content, content.copy())
                    made[node.number].holes = _still_holes(node.holes, content)
                entries[name] = made[node.number]
        return Directory(entries, dict(entries))


def _fingerprint(node: Inode | Directory) -> int:
    if isinstance(node, Inode):
        return hash((len(node.content), zlib.crc32(node.content), frozenset(node.holes)))
    return hash(frozenset((name, _fingerprint(each)) for name, each in node.entries.items()))


def _still_holes(holes: set[int], content: bytearray) -> set[int]:
    return {
        page
        for page in holes
        if content.count(0, page * PAGE_BYTES, (page + 1) * PAGE_BYTES) == PAGE_BYTES
    }


def _kept(chance: random.Random | None, keep: float) -> bool:
    return keep >= 1 or (keep > 0 and chance is not None and chance.random() < keep)


def _apply_sectors(
    content: bytearray,
    pending: list[tuple[int, bytes] | int],
    chance: random.Random | None,
    keep: float = 1,
) -> None:
    """Apply pending writes to `content`, keeping each sector with probability `keep`."""
    for change in pending:
        if isinstance(change, int):
            if _kept(chance, keep):
                _apply_truncate(content, change)
            continue
        offset, data = change
        if keep >= 1:
            _apply_write(content, offset, data)
            continue
        start = 0
        while start < len(data):
            stop = min(len(data), start + SECTOR_BYTES - (offset + start) % SECTOR_BYTES)
            if _kept(chance, keep):
                _apply_write(content, offset + start, data[start:stop])
            start = stop
