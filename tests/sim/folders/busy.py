"""A story in which no content may disappear that no request has named.

The quotas are nearly full, answers get lost, requests are repeated after other writes, and users
keep working while a job pauses. All versions are compared after each action and at each pause.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from typing import Any, Final

from tests.sim.folders.model import (
    BUCKETS,
    EDIT,
    FAMILY,
    KEY,
    PLAIN,
    SECRET,
    Change,
    Job,
    Place,
    content_bytes,
    contents,
    current,
)
from tests.sim.folders.promises import (
    MERGE_SECONDS,
    Confirmed,
    Files,
    Repeats,
    differences,
    essence,
)
from tests.sim.folders.simulated import scripted
from tests.sim.folders.story import FILE_NAMES, QUOTA, Story
from tests.sim.folders.unreliable import Unreliable

MEMBER: Final = "ann"
"""She uses the console, and KEY is her drive."""
FOLDERS: Final = ("a/", "b/", "c/")
READ, UNREAD, GONE = ANSWERS = ("read", "sent but never read", "too late for its client")
DONE: Final = (201, 204)
SAVES: Final = (
    "PUT ~new.tmp, MOVE {0} ~old.tmp, MOVE ~new.tmp {0}, DELETE ~old.tmp",
    "PUT .goutputstream-A1B2C3, MOVE .goutputstream-A1B2C3 {0}",
    "PUT {0}.tmp, MOVE {0} {0}.temp, MOVE {0}.tmp {0}, DELETE {0}.temp",
    "MOVE {0} {0}~, PUT {0}, DELETE {0}~",
)
PEOPLES_NAMES: Final = ("Notes", "budget.ods.2026", "notes.txt.old", "{}.2026", "{}.old", "{}.bak")
"""People give a file such a name when they begin a new one under its old name."""


def simulate_busy(seed: int, nodes: int, steps: int) -> None:
    scripted(lambda story: story.run(steps), seed, nodes, BusyStory, Unreliable)


class BusyStory(Story):
    def __init__(self, driver: Unreliable, seed: int) -> None:
        super().__init__(driver, seed)
        self._main = BUCKETS[seed % len(BUCKETS)]
        self._quotas = dict.fromkeys(BUCKETS, QUOTA)
        self._repeats, self._later = Repeats(), set[Place]()
        self._sent: list[Job] = []
        self._abandoned: dict[Job, float] = {}
        """When the client of a file's move left."""

    def weights(self) -> dict[Any, int]:
        jobs = {self.new_job: 8, self.repeat: 6, self.empty_bin: 2}
        return jobs | {self.work: 3, self.change_quota: 3, self.restart: 1}

    async def run(self, count: int) -> None:
        with self.driver.pausing():
            await super().run(count)
        with self.explained():
            self._require(await self._found(rereads=True), "a version has changed")

    async def fill(self) -> None:
        for bucket in BUCKETS:
            await self.give(MEMBER, Place(bucket, ""), EDIT)
        for _ in range(14):
            await self.write(self._file_in(self._folder(self._bucket())))
        await self.change_quota()

    def _bucket(self) -> str:
        return self._main if self._chance(0.7) else self.random.choice(BUCKETS)

    def _folder(self, bucket: str) -> Place:
        return Place(bucket, self.random.choice(FOLDERS))

    def _file_in(self, folder: Place) -> Place:
        return Place(folder.bucket, folder.name + self.random.choice((*FILE_NAMES[:3], "d/4.kra")))

    async def change_quota(self) -> None:
        bucket, room = self._bucket(), self.random.choice((0, 100, 1000, 6000, 12_000))
        self.tell(bucket, "has room for", room)
        self._quotas[bucket] = max(self._size(self.model, bucket) + room, 1)
        await self.driver.set_quota(self._quotas[bucket], bucket)

    async def wait(self) -> None:
        self.tell("hours pass:", hours := self.random.choice((11, 13)))
        self.driver.skip(hours * 3600)

    # --- what users do with single files

    async def work(self, *folders: Place) -> None:
        for _ in range(self.random.randint(1, 4)):
            place = self._file_in(self.random.choice(folders or [self._folder(self._bucket())]))
            actions = self.write, self.save, self.save, self.remove, self.rename, self.put_aside
            action = self.random.choice(actions) if self.model.current(place) else self.write
            with self.driver.on_any_node():
                await action(place)

    async def _send(
        self, method: str, *places: Place, answer: str = READ, body: bytes = b""
    ) -> int:
        status = await self.driver.dav(method, *places, body=body, leaves=answer == GONE)
        if status == 409:
            for folder in places[-1].folders():
                if await self.driver.dav("MKCOL", folder) in DONE:
                    self._later.add(folder)
            status = await self.driver.dav(method, *places, body=body, leaves=answer == GONE)
        self.tell(" ", method, *places, body.partition(b" ")[0].decode(), "gets", status, answer)
        return status

    async def _change(self, method: str, *places: Place, answer: str = "") -> None:
        """A client that has read no answer may ask again at once."""
        answer = answer or self.random.choice(ANSWERS)
        status = await self._send(method, *places, answer=answer)
        assert status in DONE, f"a rename or deletion gets {status}"
        if answer != READ and self._chance(0.5):
            assert await self._send(method, *places) in (404, *DONE)

    async def _upload(self, place: Place) -> int | None:
        """Return the new content, or None if it does not fit."""
        content = self._uploads = self._uploads + 1
        after, bucket = self.model.copy(), place.bucket
        after.apply({place: after.written(place, content)})
        fits = self._size(after, bucket) <= max(
            self._quotas[bucket], self._size(self.model, bucket)
        )
        status = await self._send("PUT", place, body=content_bytes(content))
        refusals = (507, 503) if self.driver.is_in_rename else (507,)  # See limits.md.
        assert status in (DONE if fits else refusals), f"an upload gets {status}"
        return content if fits else None

    async def _expect(self, change: Change, fault: str) -> None:
        self.model.apply(change)
        self._later.update(change)
        await asyncio.sleep(1)
        self._require(await self._found(), fault)

    async def write(self, place: Place) -> None:
        content = await self._upload(place)
        change = {place: self.model.written(place, content)} if content else {}
        await self._expect(change, "an upload went wrong")

    async def remove(self, place: Place) -> None:
        """The bin must list the file under the name that it had, with its last content."""
        content = self.model.current(place)
        await self._change("DELETE", place)
        await self._expect({place: self.model.deleted(place, "")}, "a deletion went wrong")
        wanted = 0 if place.bucket == PLAIN else len(content_bytes(content))
        with self.driver.on_any_node():
            assert await self.driver.size_in_bin(place) == wanted, f"the bin lacks {place}"

    async def put_aside(self, place: Place) -> None:
        """A person renames a file, may begin a new one, and may delete the first one."""
        folder, slash, name = place.name.rpartition("/")
        new_name = self.random.choice(PEOPLES_NAMES).format(name)
        aside = Place(place.bucket, folder + slash + new_name)
        leaves_history = new_name.startswith(name) and place.bucket != PLAIN  # See webdav.md.
        await self._move_file(Job("move", KEY, place, aside, replace=True), leaves_history)
        if self._chance(0.7):
            await self.write(place)
        if self.model.current(aside) and self._chance(0.7):
            await self.remove(aside)

    async def save(self, place: Place) -> None:
        """The result is that of an upload. Without room, the program takes its backup back."""
        folder, slash, name = place.name.rpartition("/")
        before, backup, change = self.model.copy(), None, {}
        for line in self.random.choice(SAVES).format(name).split(", "):
            method, *names = line.split()
            places = [Place(place.bucket, folder + slash + each) for each in names]
            if method != "PUT":
                await self._change(method, *places)
                if places[0] == place:
                    self.model.apply({place: (), (backup := places[1]): before.files[place]})
            elif content := await self._upload(*places):
                change = {place: before.written(place, content)}
            else:
                if backup:
                    await self._change("MOVE", backup, place)
                    change = {place: before.files[place]}
                break
        self.model = before
        await self._expect(change, "a save went wrong")

    async def rename(self, place: Place) -> None:
        target = self._file_in(self._folder(place.bucket))
        if target != place:
            self._sent.append(job := Job("move", KEY, place, target, replace=True))
            await self._move_file(job)

    async def _move_file(self, job: Job, leaves_history: bool = False) -> None:
        """Programs move between two names of one folder again and again, and mean it each time."""
        model, answer = self.model, self.random.choice(ANSWERS)
        wanted = DONE if model.current(job.source) else (404,)
        is_repeat = self.driver.now_s < self._abandoned.get(job, -math.inf) + MERGE_SECONDS
        if is_repeat and wanted == DONE and model.current(job.target):
            wanted = (412, *DONE) if job.source.folders() == job.target.folders() else (412,)
        if self.driver.is_paused:  # As in the console, a rename may have to wait for a job.
            wanted += (423,)
        status = await self._send("MOVE", job.source, job.target, answer=answer)
        assert status in wanted, f"a rename gets {status}"
        if status in DONE and answer == GONE:
            self._abandoned[job] = self.driver.now_s
        change = next(model.changes(job, "")) if status in DONE else {}
        if change and leaves_history:
            *older, content = model.files[job.source]
            change = {job.source: (*older, ""), job.target: model.written(job.target, content)}
        await self._expect(change, "a rename went wrong")

    # --- jobs

    async def new_job(self) -> None:
        if not (files := self.model.live(Place(self._bucket(), ""))):
            return await self.work()
        source = target = self.random.choice(files).folders()[0]
        while target == source:
            target = self._folder(self._bucket())
        kind = self.random.choice(("move", "move", "move", "copy", "delete"))
        who = self.random.choice((MEMBER, KEY))
        job = Job(kind, who, source, None if kind == "delete" else target, who == MEMBER)
        self._sent.append(job._replace(who=KEY, replace=False))
        await self._run(job)

    async def repeat(self) -> None:
        """A drive repeats a recent request, its own or the console's, or it moves a folder back."""
        if not self._sent:
            return
        job = self.random.choice(self._sent[-3:])
        if self._chance(0.4):
            await self.wait()
        if not job.source.is_folder:
            await self.write(job.source)
            return await self._move_file(job)
        if job.kind == "move" and self._chance(0.2):
            job = job._replace(source=job.target, target=job.source)
        await self.work(job.source, *job.places)
        await self._run(job)

    async def _run(self, job: Job) -> None:
        driver, answer, status = self.driver, self.random.choice(ANSWERS), None
        self.tell(job)
        self._later = (confirmed := Confirmed(job)).later
        driver.watch(job.kind)
        driver.allow(self.random.randrange(14) if self._chance(0.7) else math.inf)
        had_files = bool(self.model.live(job.source))
        if job.who == KEY:
            status = await self._send(job.kind.upper(), *job.places, answer=answer)
        else:
            assert await driver.start(job), "it was refused"
        is_paused = await driver.has_paused()
        if status and job.target:
            await self._expect_replacement(job, status)
        has_changed, may_stop = await self._follow_pauses(confirmed, is_paused)
        driver.allow(math.inf)
        if status is None or is_paused:
            assert status in (None, 423), f"an unfinished job gets {status}"
            ended = await driver.finish()
            is_whole = ended.is_complete and not ended.failed
            is_reported = may_stop or (ended.failed and confirmed.later)
        else:
            assert status in (*DONE, 412, 507) or (status == 404 and not had_files), status
            is_whole, is_reported = status in DONE, may_stop or status == 404
        left = confirmed.left_out(self.model)
        assert not (is_whole and left), f"it does not report that it left {left}"
        assert is_whole or is_reported, "it stopped without a reason"
        is_answered = is_whole and (status is None or (status in DONE and answer != GONE))
        self._repeats.note(job, driver.now_s, is_answered=is_answered, has_changed=has_changed)

    def _has_obstacle(self, confirmed: Confirmed) -> bool:
        """Return whether a file is in the way, or copies may have lacked room."""
        job, model = confirmed.job, self.model
        if any(confirmed.must_keep(model, each) for each in model.live(job.source)):
            return True
        if job.target is None or job.is_rename:
            return False
        size = sum(len(content_bytes(model.current(each))) for each in model.live(job.source))
        room = self._quotas[job.target.bucket] - self._size(model, job.target.bucket)
        return size > room or bool(confirmed.later)

    async def _expect_replacement(self, job: Job, status: int) -> None:
        """A drive's first request deletes the destination before its job begins."""
        decisions, found = self._repeats.replaces(job, self.driver.now_s), await self._found()
        for replaces in (False,) if status in (404, 507) else decisions:
            model = self.model.copy()
            if replaces:
                model.apply({each: model.deleted(each, "") for each in model.live(job.target)})
            if not (wrong := differences(found, Confirmed(job).explain(model, found).files)):
                self.tell("  it replaces" if replaces else "  it replaces nothing")
                self.model = model
                return
        fault = "a first request did not replace" if replaces else "a request did not merge"
        raise AssertionError(f"{fault}. Found and expected: {wrong}")

    async def _follow_pauses(self, confirmed: Confirmed, is_paused: bool) -> tuple[bool, bool]:
        """Return whether the job has changed a file, and whether it had a reason to stop."""
        driver, job, has_changed, may_stop = self.driver, confirmed.job, False, False
        while True:
            before, found = self.model, await self._found()
            self.model = confirmed.explain(before, found)
            self._require(found, "a job went beyond its confirmation")
            confirmed.note_copies(self.model)
            may_stop |= self._has_obstacle(confirmed)
            has_changed |= bool(changes := differences(found, before.files))
            self.tell("  it has changed", [*changes], "and pauses" if is_paused else "and ends")
            if not is_paused:
                return has_changed, may_stop
            await self.work(*job.places)
            event = self.random.choice(("", "", "", "cancel", "repeat", "kill", "power cut"))
            self.tell("  it continues", event and f"after a {event}")
            if event == "cancel":
                may_stop = True
                await driver.cancel()
            elif event == "repeat" and job.target and self.model.live(job.source):
                with driver.on_any_node():
                    assert await self._send(job.kind.upper(), *job.places) == 423
            elif event in driver.restarts:
                await driver.restart(event)
            driver.allow(self.random.randint(1, 6) if self._chance(0.5) else math.inf)
            is_paused = await driver.has_paused()

    async def empty_bin(self) -> None:
        top = Place(SECRET if self._bucket() == SECRET else FAMILY, "")
        extent, after, self._later = self.random.choice(("bin", "bin", "history")), None, set()
        while True:
            self.tell("emptying the", extent, "of", top, "continues" if after else "begins")
            with self.driver.on_any_node():
                after = (await self.driver.empty(top.bucket, after, extent))["next"]
            await asyncio.sleep(1)
            found = await self._found()
            for place in set(self.model.below(top)) - self._later:
                had, has = self.model.files[place], found.get(place, ())
                if current(had) and extent == "bin":
                    continue
                kept = Counter(contents(had[:-1])) & Counter(has[:-1] if after else ())
                self.model.apply({place: essence((*kept.elements(), had[-1]))})
            self._require(found, "the bin was not emptied as confirmed")
            if after is None:
                return
            if self._chance(0.3):
                await self.work(self._folder(top.bucket))

    # --- checks

    async def _found(self, *, rereads: bool = False) -> Files:
        with self.driver.on_any_node():
            return await self.driver.histories(rereads)

    def _require(self, found: Files, fault: str) -> None:
        wrong = differences(found, self.model.files)
        assert not wrong, f"{fault}. Found and expected: {wrong}"

    async def check(self) -> None:
        self._require(await self._found(), "files have changed without a request")
        for bucket in BUCKETS:
            await self.driver.expect_usage(bucket, self._size(self.model, bucket))
