"""Chooses steps from a seed, carries them out, and compares the nodes with the model after each.

A driver (simulated.py or real.py) carries out the steps. Its methods return False or None for a
request that was refused.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from tests.sim.folders import survey
from tests.sim.folders.model import (
    ADMIN,
    BUCKETS,
    BY_S3,
    EDIT,
    ENDS,
    FAMILY,
    FOLLOWS,
    KEY,
    MEMBERS,
    NONE,
    PLAIN,
    READ,
    SECRET,
    VISITOR,
    WRITE,
    Change,
    History,
    Job,
    Link,
    Model,
    Place,
    content_bytes,
    contents,
    current,
    deletion,
)
from tests.sim.folders.survey import Facts, Reader, Survey

NFC, NFD = "\u00e9", "e\u0301"
FOLDER_NAMES: Final = ("a", "b", "ab", NFC, NFD)
FILE_NAMES: Final = ("1.txt", "2.txt", "3.txt", "4.txt")
LINKS_MAX: Final = 8
QUOTA: Final = 10**8


class Progress(NamedTuple):
    files: int
    is_complete: bool
    """Whether it ended without being stopped."""
    failed: int
    has_left_access: bool
    """Whether it reports a grant or link that has kept its old name."""


def _plain(history: History) -> History:
    return tuple(each if isinstance(each, int) else "" for each in history)


def _readable(facts: Facts) -> set[int]:
    return {fact[2] for fact in facts if fact[0] in survey.WITH_BYTES}


class Story:
    def __init__(self, driver: Any, seed: int) -> None:
        self.driver, self.seed, self.random = driver, seed, random.Random(f"folders {seed}")
        self.model, self.survey = Model(hides_buckets=driver.hides_buckets), Survey()
        self.steps: list[str] = []
        self._uploads = 0
        self._interrupted: set[int] = set()
        """The contents of interrupted jobs. Their thumbnails may have to be made again."""

    def weights(self) -> dict[Any, int]:
        return {
            self.upload: 4,
            self.grant: 3,
            self.revoke: 1,
            self.link: 3,
            self.revoke_link: 1,
            self.change_version: 2,
            self.move: 9,
            self.copy: 1,
            self.delete: 3,
            self.restore: 3,
            self.restart: 1,
        }

    async def run(self, count: int) -> None:
        weights = self.weights()
        with self.explained():
            await self.fill()
            for step in self.random.choices(list(weights), list(weights.values()), k=count):
                told = len(self.steps)
                await self.driver.next_step()
                await step()
                if len(self.steps) > told:
                    await self.check()

    @contextmanager
    def explained(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            error.add_note("\n".join([f"seed {self.seed}, after these steps:", *self.steps]))
            raise

    def tell(self, *words: object) -> None:
        self.steps.append(" ".join(map(str, words)))

    async def fill(self) -> None:
        await self.driver.set_quota(QUOTA)
        for bucket, count in ((FAMILY, 9), (SECRET, 3), (PLAIN, 5)):
            for _ in range(count):
                await self.put(ADMIN, self._file_in(self._folder(bucket)))
        for _ in range(4):
            await self.grant()
        for _ in range(2):
            await self.link()
        await self.check()

    # --- choices

    def _chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def _bucket(self) -> str:
        return self.random.choice((FAMILY, *BUCKETS))

    def _used_folder(self, bucket: str) -> Place:
        """Return a folder that has a file, or the top one if there is none."""
        files = self.model.live(Place(bucket, ""))
        folders = [folder for each in files for folder in each.folders()]
        return self.random.choice(folders or [Place(bucket, "")])

    def _folder(self, bucket: str) -> Place:
        """Return a folder that has files, had some, or is new."""
        if self._chance(0.4) and (used := self._used_folder(bucket)).name:
            return used
        known = [f for f in self.survey.folders if f.bucket == bucket and len(f.folders()) < 3]
        parent = self.random.choice(known).name if self._chance(0.5) else ""
        return Place(bucket, f"{parent}{self.random.choice(FOLDER_NAMES)}/")

    def _file_in(self, folder: Place) -> Place:
        return Place(folder.bucket, folder.name + self.random.choice(FILE_NAMES))

    def _spelled(self, new: Place, old: Place) -> Place:
        """A folder that is moved joins one whose name differs only in its normalization."""
        for one, other in ((NFC, NFD), (NFD, NFC)):
            if new.name.endswith(f"{one}/") and not self.model.live(new):
                twin = Place(new.bucket, f"{new.name.removesuffix(one + '/')}{other}/")
                return twin if twin != old and self.model.live(twin) else new
        return new

    def _existing(self, bucket: str) -> Place | None:
        files = self.model.live(Place(bucket, ""))
        if not files:
            return None
        file = self.random.choice(files)
        return self.random.choice(file.folders()) if self._chance(0.75) else file

    def _actor(self, level: int, *places: Place) -> str:
        """Prefer a member who has the level, and now and then take any."""
        able = [one for one in MEMBERS if all(self.model.level(one, at) >= level for at in places)]
        return self.random.choice(MEMBERS if self._chance(0.1) else [ADMIN, *able, *able])

    # --- simple steps

    async def upload(self) -> None:
        live = self.model.live(Place(bucket := self._bucket(), ""))
        live = [each for each in live if not each.is_folder]
        replaces = live and self._chance(0.5)
        place = self.random.choice(live) if replaces else self._file_in(self._folder(bucket))
        who = self._actor(EDIT, place)
        await self.put(KEY if who == "ann" and self._chance(0.5) else who, place)

    async def put(self, who: str, place: Place) -> None:
        content = self._uploads = self._uploads + 1
        self.tell(who, "uploads", content, "to", place)
        self.survey.learn(place)
        is_allowed = self.model.level(who, place) >= EDIT
        assert await self.driver.upload(who, place, content_bytes(content)) == is_allowed
        if is_allowed:
            self.model.apply({place: self.model.written(place, content)})
            if survey.has_thumbnail(content):
                await self.driver.set_thumbnail(place, survey.thumbnail_bytes(content))

    async def grant(self) -> None:
        bucket, member = self._bucket(), self.random.choice(MEMBERS)
        folder = Place(bucket, "") if self._chance(0.2) else self._used_folder(bucket)
        level, typed = self.random.choice((READ, EDIT, EDIT, WRITE, WRITE)), folder.name
        if not any(NFC in each.name for each in self.survey.folders if each.bucket == bucket):
            typed = typed.replace(NFD, NFC)
        await self.give(member, folder, level, typed)

    async def give(self, member: str, folder: Place, level: int, typed: str = "") -> None:
        self.tell("grant", member, folder, "level", level, "typed", ascii(typed))
        is_done = await self.driver.grant(member, Place(folder.bucket, typed or folder.name), level)
        assert is_done == self.model.grant(member, folder, level)

    async def revoke(self) -> None:
        if self.model.grants:
            await self._revoke(*self.random.choice(sorted(self.model.grants)))

    async def _revoke(self, member: str, folder: Place) -> None:
        self.tell("revoke", member, folder)
        assert await self.driver.revoke(member, folder) == self.model.revoke(member, folder)

    async def link(self) -> None:
        model, place = self.model, self._existing(self._bucket())
        if place is None or len(model.links) >= LINKS_MAX:
            return
        who, name = self._actor(READ, place), f"link {len(model.links)}"
        self.tell(who, "makes", name, "to", place)
        may = model.level(who, place) > NONE if place.is_folder else model.may_read(who, place)
        assert await self.driver.link(who, name, place) == may
        if may:
            model.links[name] = Link(who, place, model.current(place))

    async def revoke_link(self) -> None:
        if valid := [name for name, link in self.model.links.items() if not link.is_revoked]:
            self.tell("revoke", name := self.random.choice(valid))
            await self.driver.revoke_link(name)
            self.model.revoke_link(name)

    async def change_version(self) -> None:
        """Restore a version or delete it permanently, or delete a file as an S3 client does."""
        model = self.model
        places = [at for at, each in model.files.items() if at.bucket != PLAIN and contents(each)]
        places = [each for each in places if not each.is_folder]
        if not places:
            return
        place = self.random.choice(sorted(places))
        history, who = model.files[place], self._actor(EDIT, place)
        at = self.random.choice([n for n, each in enumerate(history) if isinstance(each, int)])
        id_, _ = (await self.driver.look(lambda reader: reader(ADMIN).versions(place)))[at]
        if current(history) is not None and model.level(KEY, place) >= EDIT and self._chance(0.5):
            self.tell(KEY, "deletes", place)
            assert await self.driver.delete(KEY, place)
            return model.apply({place: model.deleted(place, BY_S3)})
        if self._chance(0.5):
            self.tell(who, "restores version", history[at], "of", place)
            is_done = await self.driver.restore_version(who, place, id_)
            needed, after = EDIT, (*history, history[at])
        else:
            self.tell(who, "permanently deletes version", history[at], "of", place)
            is_done = await self.driver.remove_version(who, place, id_)
            needed, after = WRITE, history[:at] + history[at + 1 :]
        assert is_done == (model.level(who, place) >= needed), "the right was misjudged"
        model.apply({place: after} if is_done else {})

    async def restart(self) -> None:
        self.tell("restart", how := self.random.choice(self.driver.restarts))
        await self.driver.restart(how)
        await self.driver.resume()

    # --- jobs

    async def move(self, kind: str = "move") -> None:
        model = self.model
        shared = [at for _, at in model.grants] + [link.place for link in model.links.values()]
        shared = sorted(
            place for at in shared for place in (*at.folders(), at) if at.name and model.live(at)
        )
        is_shared = shared and self._chance(0.5)
        source = self.random.choice(shared) if is_shared else self._existing(self._bucket())
        if source is None:
            return
        for _ in range(10):
            target = self._folder(source.bucket if self._chance(0.6) else self._bucket())
            target = self._spelled(target, source) if source.is_folder else self._file_in(target)
            who, access = self._actor(EDIT, source, target), (None, FOLLOWS, FOLLOWS, ENDS)
            job = Job(kind, who, source, target, self._chance(0.6), self.random.choice(access))
            if not any(source.holds(job.new(each)) for each in (source, *self.model.below(source))):
                return await self._job(job)

    async def copy(self) -> None:
        await self.move("copy")

    async def delete(self) -> None:
        if (place := self._existing(self._bucket())) is not None:
            await self._job(Job("delete", self._actor(EDIT, place), place))

    async def restore(self) -> None:
        """Restore a row of the bin, or all that was deleted in a folder."""
        deleted = sorted(at for at, each in self.model.files.items() if deletion(each))
        deleted = [each for each in deleted if not each.is_folder]
        if not deleted:
            return
        file = self.random.choice(deleted)
        place, cause = self.random.choice(file.folders()), deletion(self.model.files[file])
        who = self._actor(EDIT, place)
        is_partly_own = any(member == who and place.holds(at) for member, at in self.model.grants)
        row = cause if cause.startswith("job") and self._chance(0.7) else ""
        if self.model.level(who, place) >= EDIT or not is_partly_own:
            await self._job(Job("restore", who, place, row=row))

    async def _job(self, job: Job) -> None:
        size = self._size(self.model)
        is_full = job.is_rename and job.source.bucket == FAMILY and self._chance(0.4)
        if is_full := is_full and self._size(self._after(job, "")) == size:
            self.tell("the quota is full")
            await self.driver.set_quota(size)
        event = self.random.choice((None, None, "cancel", "revoke", *self.driver.restarts))
        points = 6 + 3 * len(list(self.model.changes(job, "")))
        await self.carry_out(job, event, self.random.randrange(points))
        if is_full:
            await self.driver.set_quota(QUOTA)

    async def carry_out(self, job: Job, event: str | None, point: int) -> None:
        """Run a job, with an event at the given point of its progress."""
        self.tell(job)
        driver, before = self.driver, self.model.copy()
        if job.target is not None:
            self.survey.learn(job.target, *map(job.new, before.below(job.source)))
        cause = await driver.start(job)
        if before.is_refused(job):
            assert cause is None or not (await driver.finish()).is_complete, "it was not refused"
        else:
            assert cause is not None, "it was refused"
            await self._follow(job, cause, before, event, point)

    def _after(self, job: Job, cause: str) -> Model:
        after = self.model.copy()
        for change in self.model.changes(job, cause):
            after.apply(change)
        after.settle(job, self.model, is_complete=True)
        return after

    async def _follow(self, job: Job, cause: str, before: Model, event: Any, point: int) -> None:
        driver, model = self.driver, self.model
        changes, after = list(before.changes(job, cause)), self._after(job, cause)
        may_stop, files_max = event == "cancel", len(changes)
        if event is not None:
            self.tell(" ", event, "at point", point)
            await driver.advance(point)
        if event == "cancel":
            await driver.cancel()
        elif event == "revoke":
            await self._revoke_during(job, after)
            if may_stop := not model.permits(job):
                files_max = (await driver.progress()).files + driver.files_in_flight
        elif event is not None:
            await driver.restart(event)
            self._interrupted.update(*(each for one in changes for each in one.values()))
        if event is not None:
            await self._check_meanwhile(model, after)
            await driver.resume()
        ended = await driver.finish()
        assert ended.files <= files_max, "it went on without the right"
        assert ended.is_complete or may_stop, "it stopped without a reason"
        assert may_stop or ended.failed == len(before.in_the_way(job)), "files were left out"
        found = await driver.look(lambda reader: self.survey.histories(reader(ADMIN)))
        is_whole = ended.is_complete and not ended.failed
        for change in changes:
            may_stay = may_stop and not is_whole
            model.apply(_part_done(before, change, found, event) if may_stay else change)
        # The revocation may have come after the job's end.
        is_revoked = event == "revoke" and may_stop and ended.has_left_access
        model.settle(job, before, is_complete=is_whole, is_revoked=is_revoked)

    async def _revoke_during(self, job: Job, after: Model) -> None:
        """Revoke what has the same name before and after the job, since it may have ended."""
        holders = [holder for holder, *_ in self.model.followers(job)]
        holder = self.random.choice([*holders, *([job.who] * 3 if job.who != ADMIN else MEMBERS)])
        if holder in MEMBERS:
            await self._revoke(holder, Place(job.source.bucket, ""))
            after.revoke(holder, Place(job.source.bucket, ""))
        else:
            self.tell("revoke", holder)
            await self.driver.revoke_link(holder)
            for each in (self.model, after):
                each.revoke_link(holder)

    # --- checks

    def _principals(self) -> dict[str, tuple[str, ...]]:
        """Return each principal, and the buckets that it can name."""
        links = {name: (link.place.bucket,) for name, link in self.model.links.items()}
        return dict.fromkeys((*survey.ACCOUNTS, KEY, VISITOR), BUCKETS) | links

    @staticmethod
    def _size(model: Model, bucket: str = FAMILY) -> int:
        stored = (model.files[each] for each in model.below(Place(bucket, "")))
        return sum(len(content_bytes(each)) for history in stored for each in contents(history))

    async def _check_meanwhile(self, before: Model, after: Model) -> None:
        """Nobody reads bytes during a job that they could read neither before nor after it."""

        async def compare(reader: Any) -> None:
            await self.survey.histories(reader(ADMIN))
            for who, buckets in self._principals().items():
                found = await self.survey.bytes_reached(reader(who), buckets)
                allowed = _readable(survey.allowed(before, who) | survey.allowed(after, who))
                leaked = sorted(fact for fact in found if fact[2] not in allowed)
                assert not leaked, f"during the job, {who} reaches {leaked}"

        await self.driver.look(compare)

    async def check(self) -> None:
        async def compare(reader: Any) -> None:
            found = await self.survey.histories(reader(ADMIN))
            wanted = {place: _plain(history) for place, history in self.model.files.items()}
            wrong = {
                place: (found.get(place), wanted.get(place))
                for place in sorted(found | wanted)
                if found.get(place) != wanted.get(place)
            }
            assert not wrong, f"histories, as found and as expected: {wrong}"
            for who, buckets in self._principals().items():
                await self._compare(who, reader(who), buckets)

        await self.driver.compare_index(self.model, self.survey.folders)
        await self.driver.look(compare)
        for bucket in BUCKETS:
            await self.driver.expect_usage(bucket, self._size(self.model, bucket))

    async def _compare(self, who: str, reader: Reader, buckets: tuple[str, ...]) -> None:
        found = await self.survey.bytes_reached(reader, buckets)
        found |= await self.survey.names_reached(reader, buckets)
        allowed = survey.allowed(self.model, who)
        assert not (leaked := sorted(found - allowed)), f"{who} reaches {leaked}"
        missing = [
            fact
            for fact in sorted(survey.required(allowed, who) - found)
            if fact[0] != "thumbnail" or fact[2] not in self._interrupted
        ]
        assert not missing, f"{who} does not reach {missing}"


def _part_done(before: Model, change: Change, found: dict[Place, History], event: str) -> Change:
    """Return what a job that was stopped has made of one file, which must be all or nothing."""
    untouched = {place: before.files.get(place, ()) for place in change}
    for outcome in (change, untouched):
        if all(found.get(place, ()) == _plain(history) for place, history in outcome.items()):
            return outcome
    seen = {place: found.get(place) for place in change}
    raise AssertionError(f"{event} left {seen}, which is neither {untouched} nor {change}")
