"""Finds what each principal can really reach, and computes the same from the model.

Both results are sets of facts, each of which begins with the way to reach it and a place:

    current, read, thumbnail   a content, found by guessing every name and id that ever existed
    listed, folder, found      a name in a listing or a search
    versions                   the length of a file's history
    deleted, deleted?          a file in the list of deleted files, without and with a search
    bin, bin?                  the rows of the bin, without and with a search
"""

from __future__ import annotations

from collections import Counter
from typing import Any, Final, Protocol

from tests.sim.folders.model import (
    ADMIN,
    BUCKETS,
    FOLDER_MARKER,
    KEY,
    MEMBERS,
    NONE,
    VISITOR,
    History,
    Model,
    Place,
    content_bytes,
    contents,
    current,
    deletion,
)
from tests.support.thumbnail_images import jpeg

ACCOUNTS: Final = (ADMIN, *MEMBERS)
SEARCH: Final = "txt"
"""It matches every file and no folder."""
WITH_BYTES: Final = ("current", "read", "thumbnail")

Facts = set[tuple[Any, ...]]


class Reader(Protocol):
    """One principal's requests. A refused one returns None or nothing."""

    async def read(self, place: Place, version: str | None) -> bytes | None: ...
    async def thumbnail(self, place: Place, id_: str, version: str | None) -> bytes | None: ...
    async def list(self, folder: Place) -> dict[str, str | None]:
        """Return the files and subfolders, each with the id of its thumbnail."""

    async def search(self, top: Place, words: str) -> list[str]: ...
    async def versions(self, place: Place) -> list[tuple[str, bool]]:
        """Return each id, oldest first, and whether it is that of a delete marker."""

    async def deleted(self, top: Place, words: str) -> list[str]: ...
    async def bin(self, top: Place, words: str) -> list[tuple[str, str, int]]:
        """Return the path, the deletion and the number of files of each row."""


def thumbnail_bytes(content: int) -> bytes:
    return jpeg(content, 80) + b" %d" % content


def has_thumbnail(content: int) -> bool:
    return content % 3 == 0


def cause_of(row: str) -> str:
    """Return the model's name for the deletion of a row."""
    cause, first_ms, _ = row.split("-")
    return f"job-{first_ms}" if cause == "job" else cause


def content_of(data: bytes) -> int:
    content = int(data.partition(b" ")[0])
    assert data == content_bytes(content), f"content {content} is damaged"
    return content


def _top_entry(place: Place) -> Place:
    return [*place.folders(), place][0]


class Survey:
    """Remembers every name and id that has existed."""

    def __init__(self) -> None:
        self.ids: dict[Place, dict[str, None]] = {}
        self.thumbnails: dict[tuple[Place, str, str | None], None] = {}
        self.folders = dict.fromkeys(Place(bucket, "") for bucket in BUCKETS)
        self.has_markers = False
        """Whether a folder can have a key of its own, and so a history."""

    def learn(self, *places: Place) -> None:
        for place in places:
            self.folders |= dict.fromkeys(place.folders())
            if not place.is_folder:
                self.ids.setdefault(place, {})

    async def histories(self, admin: Reader) -> dict[Place, History]:
        """Return all files. The cause of each marker is empty. Learn the new ids."""
        found: dict[Place, History] = {}
        newest: dict[Place, str] = {}
        for place, ids in self.ids.items():
            for id_, is_marker in await admin.versions(place):
                newest[place] = id_
                ids[id_] = None
                data = None if is_marker else await admin.read(place, id_)
                if is_marker or data is not None:  # A running job may have taken it.
                    found[place] = (*found.get(place, ()), "" if is_marker else content_of(data))
        for folder in self.folders:
            if self.has_markers and folder.name and (versions := await admin.versions(folder)):
                found[folder] = tuple("" if is_gone else FOLDER_MARKER for _, is_gone in versions)
            for name, id_ in (await admin.list(folder)).items():
                place = Place(folder.bucket, name)
                for version in (None, newest.get(place)) if id_ else ():
                    self.thumbnails[place, id_, version] = None
        return found

    async def bytes_reached(self, reader: Reader, buckets: tuple[str, ...]) -> Facts:
        facts: Facts = set()
        for place, ids in self.ids.items():
            for version in (None, *ids) if place.bucket in buckets else ():
                if (data := await reader.read(place, version)) is not None:
                    ways = ("read",) if version else ("read", "current")
                    facts |= {(way, place, content_of(data)) for way in ways}
        for place, id_, version in self.thumbnails:
            if place.bucket in buckets and (image := await reader.thumbnail(place, id_, version)):
                content = int(image.rpartition(b" ")[2])
                assert image == thumbnail_bytes(content)
                facts.add(("thumbnail", place, content))
        return facts

    async def names_reached(self, reader: Reader, buckets: tuple[str, ...]) -> Facts:
        facts: Facts = set()
        for folder in (each for each in self.folders if each.bucket in buckets):
            listed = (Place(folder.bucket, name) for name in await reader.list(folder))
            facts |= {("folder" if each.is_folder else "listed", each) for each in listed}
        for place in (each for each in self.ids if each.bucket in buckets):
            if versions := await reader.versions(place):
                facts.add(("versions", place, len(versions)))
        for bucket in buckets:
            top, rows = Place(bucket, ""), Counter[tuple[Any, ...]]()
            facts |= {("found", Place(bucket, name)) for name in await reader.search(top, SEARCH)}
            for way, words in (("deleted", ""), ("deleted?", SEARCH)):
                facts |= {(way, Place(bucket, name)) for name in await reader.deleted(top, words)}
            for path, row, files in await reader.bin(top, ""):
                rows["bin", _top_entry(Place(bucket, path)), cause_of(row)] += files
            for path, row, files in await reader.bin(top, SEARCH):
                rows["bin?", Place(bucket, path), cause_of(row)] += files
            counted = +rows if self.has_markers else rows  # An empty folder's row has no files.
            facts |= {(*row, files) for row, files in counted.items()}
        return facts


def allowed(model: Model, who: str) -> Facts:
    """Return all that a principal may reach."""
    facts: Facts = set()
    rows, link = Counter[tuple[Any, ...]](), model.links.get(who)
    for place, history in model.files.items():
        now, is_granted = current(history), model.level(who, place) > NONE
        if place.is_folder:
            if is_granted and now is not None:
                facts |= {("folder", each) for each in place.folders()}
            elif is_granted and deletion(history):
                facts.add(("deleted", place))
            continue
        readable = contents(history) if is_granted else []
        if now is not None and model.may_read(who, place):
            facts.add(("current", place, now))
            readable.append(now)
            if is_granted or (link is not None and link.place.is_folder):
                facts |= {("listed", place), ("found", place)}
                facts |= {("folder", each) for each in place.folders()}
        facts |= {("read", place, each) for each in readable}
        facts |= {("thumbnail", place, each) for each in readable if has_thumbnail(each)}
        if is_granted:
            facts.add(("versions", place, len(history)))
        if is_granted and (cause := deletion(history)):
            facts |= {("deleted", place), ("deleted?", place), ("bin?", place, cause, 1)}
            rows["bin", _top_entry(place), cause] += 1
    own = [folder for member, folder in model.grants if member == ("ann" if who == KEY else who)]
    for folder in own:
        if sum(each.holds(folder) for each in own) == 1:
            facts |= {("folder", each) for each in folder.folders()}
    return facts | {(*row, files) for row, files in rows.items()}


def required(facts: Facts, who: str) -> Facts:
    """Return those of the allowed facts that the principal must reach.

    Only accounts have a search and a bin. S3 has no thumbnails, and only a listing shows their ids.
    """
    ways = {"current", "read", "listed", "versions"} if who == KEY else {"current", "listed"}
    return {
        fact
        for fact in facts
        if (
            who not in (KEY, VISITOR) and ("current", *fact[1:]) in facts
            if fact[0] == "thumbnail"
            else who in ACCOUNTS or fact[0] in ways
        )
    }
