"""What the manual promises about files, grants and links. It imports nothing of the product."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

ADMIN, KEY, VISITOR = "admin", "key of ann", "visitor"
MEMBERS: Final = ("ann", "bob", "eve")
NONE, READ, EDIT, WRITE = range(4)
"""The levels of a grant. EDIT is writing without permanent deletion."""
FAMILY, SECRET, PLAIN = BUCKETS = ("family", "secret", "plain")
"""The first two keep versions. FAMILY has a quota, and SECRET is encrypted."""
PUBLIC: Final = "b/"
"""The folder of PLAIN whose files a bucket policy lets everyone read. A policy does not follow."""
POLICY: Final = {
    "Version": "2012-10-17",
    "Statement": {
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": f"arn:aws:s3:::{PLAIN}/{PUBLIC}*",
    },
}
MOVED, BY_S3 = "move", "other"
"""The causes of a delete marker, besides "job-TIME"."""
FOLLOWS, ENDS, STAYS = "follows", "ends", "stays"
FOLDER_MARKER: Final = 0
"""The content of the key that keeps an empty folder."""

History = tuple[int | str, ...]
"""Oldest first. A number is the content of an upload, and a text the cause of a delete marker."""


class Place(NamedTuple):
    bucket: str
    name: str

    def __repr__(self) -> str:
        return ascii(f"{self.bucket}/{self.name}")

    @property
    def is_folder(self) -> bool:
        return self.name[-1:] in ("", "/")

    def holds(self, other: Place) -> bool:
        is_inside = self.is_folder and other.name.startswith(self.name)
        return self.bucket == other.bucket and (is_inside or self == other)

    def folders(self) -> list[Place]:
        """Return the folders on its path, without the top one."""
        ends = (at + 1 for at, char in enumerate(self.name) if char == "/")
        return [Place(self.bucket, self.name[:end]) for end in ends]


class Link(NamedTuple):
    owner: str
    place: Place
    content: int | None
    """A link to a file delivers only this."""
    is_revoked: bool = False


class Job(NamedTuple):
    kind: str
    who: str
    source: Place
    target: Place | None = None
    replace: bool = False
    access: str | None = None
    """The choice for the grants and links that would open a folder's existing files."""
    row: str = ""
    """The deletion that a restore undoes. Without one, it undoes all but those of moves."""

    @property
    def is_rename(self) -> bool:
        return self.kind == "move" and self.target.bucket == self.source.bucket

    @property
    def places(self) -> tuple[Place, ...]:
        return (self.source, self.target) if self.target else (self.source,)

    @property
    def rows(self) -> list[str]:
        """The deletions of a restore, as the console names them."""
        if self.row:
            return [f"{self.row}-{self.row.removeprefix('job-')}"]
        return [f"{cause}-0-{10**15}" for cause in ("job", BY_S3)]

    def new(self, place: Place) -> Place:
        return Place(self.target.bucket, self.target.name + place.name[len(self.source.name) :])


Change = dict[Place, History]
"""What a job makes of one file, under its old and its new name."""


def current(history: History) -> int | None:
    return history[-1] if history and isinstance(history[-1], int) else None


def contents(history: History) -> list[int]:
    return [each for each in history if isinstance(each, int)]


def deletion(history: History) -> str | None:
    """Return the cause of the marker that put a file into the bin, if it is there."""
    last = max((at for at, each in enumerate(history) if isinstance(each, int)), default=None)
    return None if last in (None, len(history) - 1) else history[last + 1]


def content_bytes(content: int) -> bytes:
    """Every fourth content is large enough to be stored in blocks."""
    if content == FOLDER_MARKER:
        return b""
    return (b"%d " % content * 3000)[: 5000 if content % 4 == 0 else 20 + content]


@dataclass
class Model:
    files: dict[Place, History] = field(default_factory=dict)
    grants: dict[tuple[str, Place], int] = field(default_factory=dict)
    links: dict[str, Link] = field(default_factory=dict)
    moved: dict[tuple[str, Place, Place], dict[Place, History]] = field(default_factory=dict)
    """For a link and both names of its folder, what a rename had moved when it stopped."""
    hides_buckets: bool = False
    """The console opens only the buckets in which a member was given something."""

    def copy(self) -> Model:
        names = ("files", "grants", "links", "moved")
        return replace(self, **{name: {**getattr(self, name)} for name in names})

    # --- rights

    def level(self, who: str, place: Place) -> int:
        if who == ADMIN:
            return WRITE
        member = "ann" if who == KEY else who
        given = (n for (one, at), n in self.grants.items() if one == member and at.holds(place))
        return max(given, default=NONE)

    def may_read(self, who: str, place: Place) -> bool:
        """Decide for the current version. Older ones need a grant."""
        if (link := self.links.get(who)) is None:
            is_given = any((one, at.bucket) == (who, place.bucket) for one, at in self.grants)
            is_hidden = self.hides_buckets and who in MEMBERS and not is_given
            return not is_hidden and self._is_open(who, place)
        if link.is_revoked or not link.place.holds(place):
            return False
        if link.place.is_folder:
            return self.level(link.owner, link.place) > NONE
        return self.current(place) == link.content and self._is_open(link.owner, place)

    def _is_open(self, who: str, place: Place) -> bool:
        return self.level(who, place) > NONE or Place(PLAIN, PUBLIC).holds(place)

    def grant(self, member: str, folder: Place, level: int) -> bool:
        """Return False for a grant that would have no effect."""
        had = self.grants.get((member, folder), NONE)
        above = max((self.grants[member, at] for at in self._above(member, folder)), default=NONE)
        if had != level and (above > level or had <= above == level):
            return False
        self.grants[member, folder] = level
        return True

    def revoke(self, member: str, folder: Place) -> bool:
        """Return False if a grant on a folder above would leave the access in place."""
        if self._above(member, folder):
            return False
        for one, at in list(self.grants):
            if one == member and folder.holds(at):
                del self.grants[one, at]
        return True

    def _above(self, member: str, folder: Place) -> list[Place]:
        return [
            at for one, at in self.grants if one == member and at != folder and at.holds(folder)
        ]

    def revoke_link(self, name: str) -> None:
        self.links[name] = self.links[name]._replace(is_revoked=True)

    # --- files

    def current(self, place: Place) -> int | None:
        return current(self.files.get(place, ()))

    def below(self, place: Place) -> list[Place]:
        return sorted(each for each in self.files if place.holds(each))

    def live(self, place: Place) -> list[Place]:
        return [each for each in self.below(place) if self.current(each) is not None]

    def written(self, place: Place, *history: int | str) -> History:
        return history[-1:] if place.bucket == PLAIN else self.files.get(place, ()) + history

    def deleted(self, place: Place, cause: str) -> History:
        return () if place.bucket == PLAIN else self.written(place, cause)

    def apply(self, change: Change) -> None:
        self.files = {place: each for place, each in (self.files | change).items() if each}

    # --- jobs

    def permits(self, job: Job) -> bool:
        if job.kind == "copy" and not job.source.is_folder:
            may_take = self.may_read(job.who, job.source)
        else:
            may_take = self.level(job.who, job.source) >= (READ if job.kind == "copy" else EDIT)
        return may_take and (job.target is None or self.level(job.who, job.target) >= EDIT)

    def in_the_way(self, job: Job) -> list[Place]:
        """Return the files that would replace another although that was not asked for."""
        moving = [] if job.replace or job.target is None else self.live(job.source)
        files = (each for each in moving if not each.is_folder)
        return [each for each in files if self.current(job.new(each)) is not None]

    def is_refused(self, job: Job) -> bool:
        if not self.permits(job):
            return True
        if job.kind != "move":
            return False
        return bool(self.in_the_way(job)) or None in (fate for *_, fate in self.followers(job))

    def changes(self, job: Job, cause: str) -> Iterator[Change]:
        """Yield the change of each file. `cause` is that of the markers of a deletion."""
        blocked = self.in_the_way(job)
        for place in self.below(job.source):
            history, now = self.files[place], self.current(place)
            if job.kind == "restore":
                found = deletion(history)
                if found == job.row or (not job.row and found not in (None, MOVED)):
                    while current(history) is None:
                        history = history[:-1]
                    yield {place: history}
            elif job.kind == "delete":
                yield from [] if now is None else [{place: self.deleted(place, cause)}]
            elif job.is_rename and self._takes_history(job, place):
                new = job.new(place)
                below = history + self.files.get(new, ())
                yield {place: (), new: below if now is None else self.written(new, *history)}
            elif now is not None and place not in blocked:
                left = history if job.kind == "copy" else self.deleted(place, MOVED)
                new = job.new(place)
                is_merged = self.current(new) == FOLDER_MARKER
                yield {place: left, new: self.files[new] if is_merged else self.written(new, now)}

    def _takes_history(self, job: Job, place: Place) -> bool:
        """Versions stay behind if they could be deleted permanently only at the destination."""
        here, there = (self.level(job.who, each) for each in (place, job.new(place)))
        return place.bucket == PLAIN or here >= there or not contents(self.files[place])

    def followers(self, job: Job) -> Iterator[tuple[str, Place, str | None]]:
        """Yield each grant and link in a moved place with its fate, or None if it is undecided."""
        links = [(name, link.place) for name, link in self.links.items() if not link.is_revoked]
        for holder, old in [*self.grants, *links] if job.kind == "move" else ():
            if not job.source.holds(old):
                continue
            link, new = self.links.get(holder), job.new(old)
            is_own = job.who == ADMIN or (link is not None and link.owner == job.who)
            gains = link is not None or self.level(holder, new) < self.grants[holder, old]
            if not job.is_rename:
                yield holder, old, ENDS if is_own else STAYS
            elif old.is_folder and gains and self._is_merge(holder, old, new):
                yield holder, old, job.access if is_own else None
            else:
                yield holder, old, FOLLOWS

    def _is_merge(self, holder: str, old: Place, new: Place) -> bool:
        moved = self.moved.get((holder, old, new), {})
        return any(moved.get(each) != self.files[each] for each in self.below(new))

    def settle(
        self, job: Job, before: Model, *, is_complete: bool, is_revoked: bool = False
    ) -> None:
        """Bring grants and links to where the job has brought their files.

        After a job that stopped, a grant whose files are under both names holds under both. No
        grant gets more than the job's owner has at the new name, and nothing follows if that
        owner's access `is_revoked` before the end.
        """
        if not is_complete and self.files == before.files:
            return
        found = self.below if job.is_rename else self.live
        levels, gained = {**self.grants}, []
        for holder, old, fate in before.followers(job):
            new, link = job.new(old), self.links.get(holder)
            has_arrived, fate = bool(found(new)), STAYS if is_revoked and fate == FOLLOWS else fate
            is_gone = (
                (has_arrived or old.is_folder) if is_complete else has_arrived and not found(old)
            )
            if not is_gone and job.is_rename and not before._is_merge(holder, old, new):
                arrived = (each for each in self.below(new) if each not in before.files)
                kept = before.moved.get((holder, old, new), {})
                self.moved[holder, old, new] = kept | {one: self.files[one] for one in arrived}
            if link is not None:
                if is_gone:
                    moved = link._replace(place=new if fate == FOLLOWS else old)
                    self.links[holder] = moved._replace(is_revoked=link.is_revoked or fate == ENDS)
            elif (holder, old) in levels and fate != STAYS:
                if is_gone:
                    del self.grants[holder, old]
                if fate == FOLLOWS and (is_gone or has_arrived):
                    level = min(levels[holder, old], before.level(job.who, new))
                    gained.append(((holder, new), level))
        for grant, level in gained:
            self.grants[grant] = max(level, self.grants.get(grant, NONE))
