"""A story on a real node in which drives act too, through WebDAV. Their rules differ in this:

- A folder moves by a job that nobody can answer. It replaces its destination instead of merging.
  Repeated moves, which do merge, are left to busy.py.
- A new name needs an existing folder, and a folder that loses its last entry gets a marker.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from tests.sim.folders import survey
from tests.sim.folders.model import (
    ADMIN,
    BUCKETS,
    BY_S3,
    EDIT,
    FAMILY,
    FOLDER_MARKER,
    NONE,
    PLAIN,
    PUBLIC,
    READ,
    Job,
    Place,
    content_bytes,
)
from tests.sim.folders.real import Real
from tests.sim.folders.story import NFC, NFD, Story
from tests.web.console.dav.client import Dav


class Drive(NamedTuple):
    owner: str
    only: Place | None = None
    """The folder that its key is limited to."""


LIMITED: Final = Drive("bob", Place(FAMILY, "a/"))
DRIVES: Final = (*map(Drive, survey.ACCOUNTS), LIMITED)


def _path(place: Place) -> str:
    return f"{place.bucket}/{place.name}"


def _parent(place: Place) -> Place:
    return Place(place.bucket, place.name[: place.name.rfind("/", 0, -1) + 1])


def _are_twins(one: Place, other: Place) -> bool:
    return one != other and _path(one).replace(NFD, NFC) == _path(other).replace(NFD, NFC)


class DriveStory(Story):
    def __init__(self, driver: Real, seed: int) -> None:
        super().__init__(driver, seed)
        self.survey.has_markers = True
        self._clients: dict[Drive, Dav] = {}
        self._earlier: set[tuple[Place, Place | None]] = set()
        """The places of earlier jobs, which a drive's request might repeat."""

    def weights(self) -> dict[Any, int]:
        own = {self.drive_writes: 12, self.drive_deletes: 10, self.drive_transfers: 30}
        return super().weights() | own

    async def connect(self) -> None:
        """A member needs a folder to get a drive. The key outlasts that grant."""
        for drive in DRIVES:
            is_member, folder = drive.owner != ADMIN, LIMITED.only
            assert not is_member or await self.driver.grant(drive.owner, folder, EDIT)
            fields = {"name": "laptop", "place": _path(drive.only) if drive.only else "*/"}
            key = self.driver.users[drive.owner].ask("POST", "/api/drives", fields)
            self._clients[drive] = Dav(self.driver.node, key)
            assert not is_member or await self.driver.revoke(drive.owner, folder)

    async def fill(self) -> None:
        await self.connect()
        await self.put(ADMIN, self._file_in(LIMITED.only))
        await self.give(LIMITED.owner, Place(FAMILY, ""), EDIT)
        await super().fill()

    async def carry_out(self, job: Job, event: str | None, point: int) -> None:
        self._earlier.add((job.source, job.target))
        await super().carry_out(job, event, point)

    # --- what the model shows to a drive

    def _level(self, drive: Drive, place: Place) -> int:
        is_inside = drive.only is None or drive.only.holds(place)
        return self.model.level(drive.owner, place) if is_inside else NONE

    def _may_read(self, drive: Drive, place: Place) -> bool:
        is_public = not place.is_folder and Place(PLAIN, PUBLIC).holds(place)
        return (is_public and drive.only is None) or self._level(drive, place) >= READ

    def _shown(self, drive: Drive) -> set[Place]:
        """Return its files and folders. A folder that was given exists even without a key."""
        tops = [Place(bucket, "") for bucket in BUCKETS]
        given = [at for who, at in self.model.grants if who == drive.owner]
        live = [each for top in tops for each in self.model.live(top)]
        own = [at for at in (*tops, *given, *live, drive.only) if at and self._level(drive, at)]
        return {each for at in own for each in (Place(at.bucket, ""), *at.folders(), at)}

    def _is_ambiguous(self, drive: Drive, place: Place) -> bool:
        """A drive takes a missing name for one that exists in another Unicode form."""
        shown = self._shown(drive)
        missing = {place, *place.folders()} - shown
        return any(_are_twins(each, other) for each in missing for other in shown)

    # --- random steps

    def _drives(self, *places: Place) -> Iterator[Drive]:
        """Yield at most one. Prefer one that may write the places, and now and then take any."""
        able = [one for one in DRIVES if all(self._level(one, at) >= EDIT for at in places)]
        drive = self.random.choice(DRIVES if self._chance(0.2) else able)
        if not any(self._is_ambiguous(drive, each) for each in places):
            yield drive

    def _source(self) -> Place | None:
        place = self._existing(self._bucket())
        return self.random.choice(self.model.live(place)) if place and self._chance(0.3) else place

    def _target(self, bucket: str, is_folder: bool) -> Place:
        if is_folder:
            return self._folder(bucket)
        used = self._used_folder(bucket)
        return self._file_in(used if used.name and self._chance(0.7) else self._folder(bucket))

    async def drive_writes(self) -> None:
        place = self._target(self._bucket(), self._chance(0.4))
        for drive in self._drives(place):
            await self.write(drive, place)

    async def drive_deletes(self) -> None:
        place = self._source()
        for drive in self._drives(place) if place else ():
            await self.remove(drive, place)

    async def drive_transfers(self) -> None:
        if (source := self._source()) is None:
            return
        bucket = source.bucket if self._chance(0.7) else self._bucket()
        places = source, self._target(bucket, source.is_folder)
        kind = self.random.choice(("move", "move", "copy"))
        for drive in () if {places, places[::-1]} & self._earlier else self._drives(*places):
            self._earlier.add(places)
            await self.transfer(drive, kind, *places, replace=self._chance(0.7))

    # --- requests, each of which returns its status

    def _send(
        self, drive: Drive, method: str, place: Place, statuses: set[int], **more: Any
    ) -> int:
        self.tell(drive, method, place, ascii(more)[:80], "expects", statuses)
        reply = self._clients[drive].call(method, _path(place), **more)
        assert reply.status in statuses, (reply.status, reply.body)
        return reply.status

    def _obstacles(self, drive: Drive, new: Place) -> set[int]:
        """Only a drive that may know of a missing folder is told about it."""
        parent, found = _parent(new), set() if self._level(drive, new) >= EDIT else {403}
        is_missing = self._level(drive, parent) and parent not in self._shown(drive)
        return found | {409} if is_missing else found

    async def write(self, drive: Drive, place: Place) -> int:
        self.survey.learn(place)
        exists, refusals = place in self._shown(drive), self._obstacles(drive, place)
        if place.is_folder:
            content, statuses = FOLDER_MARKER, {405} if exists else refusals or {201}
            status = self._send(drive, "MKCOL", place, statuses)
        else:
            content = self._uploads = self._uploads + 1
            statuses = refusals or {204 if exists else 201}
            status = self._send(drive, "PUT", place, statuses, body=content_bytes(content))
        if status < 300:
            self.model.apply({place: self.model.written(place, content)})
            if not place.is_folder and survey.has_thumbnail(content):
                await self.driver.set_thumbnail(place, survey.thumbnail_bytes(content))
        return status

    async def remove(self, drive: Drive, place: Place) -> int:
        is_allowed = self._level(drive, place) >= EDIT
        status = self._send(drive, "DELETE", place, {204 if is_allowed else 403})
        if is_allowed:
            await self._expect_deletion(drive, place)
            self._expect_parent(drive, place)
        return status

    async def transfer(
        self, drive: Drive, kind: str, source: Place, target: Place, *, replace: bool = True
    ) -> int:
        model, job = self.model, Job(kind, drive.owner, source, target, replace=True)
        self.survey.learn(target, *map(job.new, model.below(source)))
        exists, refusals = target in self._shown(drive), self._obstacles(drive, target)
        is_move = kind == "move"
        may_take = self._level(drive, source) >= EDIT if is_move else self._may_read(drive, source)
        overlaps = source.holds(target) or target.holds(source)
        if not may_take or overlaps or (source.is_folder and model.is_refused(job)):
            refusals.add(403)
        if exists and not replace:
            refusals.add(412)
        headers = {"to": _path(target), "Overwrite": "T" if replace else "F"}
        statuses = refusals or {204 if exists else 201}
        status = self._send(drive, kind.upper(), source, statuses, **headers)
        if refusals:
            return status
        if source.is_folder:
            await self._expect_deletion(drive, target)
        self.model = self._after(job, "")
        if is_move:
            self._expect_parent(drive, source)
        return status

    async def _expect_deletion(self, drive: Drive, place: Place) -> None:
        """A drive is not told its job's time, so that is taken from the bin."""
        cause = BY_S3
        if place.is_folder:
            rows = await self.driver.look(lambda of: of(ADMIN).bin(Place(place.bucket, ""), ""))
            jobs = {survey.cause_of(row) for _, row, _ in rows if row.startswith("job")}
            cause = max(jobs.difference(*self.model.files.values()), default="job-0")
        self.model = self._after(Job("delete", drive.owner, place), cause)

    def _expect_parent(self, drive: Drive, gone: Place) -> None:
        folder = _parent(gone)
        if folder.name and not self.model.live(folder) and self._level(drive, folder) >= EDIT:
            self.model.apply({folder: self.model.written(folder, FOLDER_MARKER)})

    # --- checks

    async def check(self) -> None:
        await super().check()
        for drive in DRIVES:
            self._compare_listings(drive)
            self._compare_contents(drive)

    def _compare_listings(self, drive: Drive) -> None:
        client, shown = self._clients[drive], self._shown(drive)
        wrong = set(client.names(depth="infinity")) ^ set(map(_path, shown))
        assert not wrong, f"the deep listing of {drive} differs in {wrong!a}"
        for folder in self.survey.folders:
            if folder in shown:
                wanted = sorted(_path(at) for at in shown if at.name and _parent(at) == folder)
                found = client.names(_path(folder))
                assert found == wanted, f"{drive} lists {found!a}, not {wanted!a}"
            elif not self._is_ambiguous(drive, folder):
                status = client.status("PROPFIND", _path(folder), Depth="1")
                wanted = (404,) if self._level(drive, folder) else (403, 404)
                assert status in wanted, f"{drive} gets {status} for {folder}"

    def _compare_contents(self, drive: Drive) -> None:
        readable = {
            place: content_bytes(content)
            for place in self.survey.ids
            if (content := self.model.current(place)) and self._may_read(drive, place)
        }
        for place in self.survey.ids:
            status, _, body = self._clients[drive].call("GET", _path(place))
            if place in readable:
                is_right = (status, body) == (200, readable[place])
            elif status == 200:
                is_right = any(_are_twins(place, at) and body == readable[at] for at in readable)
            elif self._level(drive, place):
                is_right = status == 404
            else:
                may_know = self._may_read(drive, place) or self._is_ambiguous(drive, place)
                is_right = status == 403 or (status == 404 and may_know)
            assert is_right, f"{drive} gets {status} and {body[:40]!r} for {place}"
