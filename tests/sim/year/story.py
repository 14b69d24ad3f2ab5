"""Lets the days pass for two homes, with the faults that a plan names."""

import asyncio
import contextlib
import gc
import math

from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.tasks import in_background
from garage_lite.services.backup.repository.pack import Kind
from tests.services.backup.world import FOLDER
from tests.sim.year.home import Home
from tests.sim.year.model import PHOTO_BYTES, Model
from tests.sim.year.scale import PACK_BYTES
from tests.sim.year.traffic import record_traffic
from tests.sim.year.wire import Wire

HOUR, DAY = 3600, 86_400
PASSPHRASE = "tibo ramu kosa luni doga fimo lilo zuva"
_IDLE_JUMP_SECONDS = 8 * HOUR
"""Idle nodes are suspended for this long, or until a daily job is due. A failed run is therefore
repeated less often than hourly."""
_BUSY_JUMP_SECONDS = 30


class Backup:
    """One home's backup in one destination, and what has happened to it."""

    def __init__(self, home, model, host, traffic):
        """`host` is the home that has the files."""
        self.home, self.model, self.host = home, model, host
        self.is_local = host is home
        self.address = FOLDER if self.is_local else f"friend:{host.name}"
        self.traffic = traffic[home.name, self.address]
        self.made_ms = []
        """The time of each complete generation that the node has reported."""
        self.harmed = []
        """The packs that were lost or damaged."""
        self.interruptions = []
        """The times at which a job may have been stopped."""
        self.lost_caches = self.failing_days = 0
        self.refused_bytes = 0
        """The size of the objects that did not fit, and were deleted again."""
        self.sizes = []
        """The time, and the size and the number of the current files, once a day."""
        self.passes = {}
        """The end of each whole pass of the daily check, by its beginning."""

    def observe(self, offset_s):
        schedule = self.schedule
        if schedule.good_ms not in (None, *self.made_ms[-1:]):
            self.made_ms.append(schedule.good_ms)
        if schedule.check and schedule.check.position is None:
            began, ended = schedule.check.began_ms / 1000, schedule.check.ended_ms / 1000
            self.passes[began - offset_s] = ended - offset_s

    def __repr__(self):
        return f"<{self.home.name}'s backup in {self.address}>"

    @property
    def schedule(self):
        return self.home.backups.record.find(self.address)

    @property
    def state(self):
        return self.home.backups.state_of(self.address)

    @property
    def vault(self):
        return self.host.friends.named(self.home.name).files

    async def begin(self):
        options = ScheduleOptions(add=True, passphrase=None if self.is_local else PASSPHRASE)
        await self.home.backups.set_schedule(self.address, options=options)

    async def request_run(self):
        self.home.backups.run_now(self.address)

    async def files(self):
        """Return the size of each current file."""
        if self.is_local:
            disk = self.host.host.files.disk
            found = disk.paths("", disk.directory(FOLDER))
            return {path[1:]: len(inode.content) for path, inode in found.items()}
        page = await self.host.run(self.host.node.listing.objects(self.vault.bucket.id))
        assert page.next is None
        return {each.key.decode(): each.size for each in page.entries}

    def archive_packs(self):
        """The full packs with nothing but the first photos. Pruning has no cause to touch them."""
        return [
            name
            for name, each in self.traffic.packs.items()
            if each.kind is Kind.DATA
            and each.size >= PACK_BYTES
            and each.blobs <= self.model.archive
        ]

    async def _victim(self):
        """The node still has all that is in this pack, so every generation can be repaired."""
        names = sorted({*self.archive_packs()} & {*await self.files()} - {*self.harmed})
        self.harmed.append(self.home.random.choice(names))
        return self.harmed[-1]

    async def lose_pack(self):
        name = await self._victim()
        if self.is_local:
            path = f"{FOLDER}/{name}"
            self.host.host.files.remove(path)
            # A later power cut must not bring the pack back.
            self.host.host.files.sync_directory(path.rpartition("/")[0])
            return
        version = await self.host.run(self.vault.find(name))
        keys = [DeleteKey(name.encode(), version.version_id, bypass=True)]
        await self.host.run(self.host.node.objects.delete_many(self.vault.bucket, keys))
        assert name not in await self.files()

    async def damage_pack(self):
        name = await self._victim()
        if self.is_local:
            self.host.host.files.rot(f"{FOLDER}/{name}", PACK_BYTES // 2)
            return

        async def start_of_pack():
            version, objects = await self.vault.find(name), self.host.node.objects
            chunks = await objects.read(self.vault.bucket.id, version, 1000, 1032)
            return b"".join([each async for each in chunks])

        self.host.rot("/node/data", await self.host.run(start_of_pack()))

    async def used(self):
        return (await self.host.run(self.vault.status())).used

    async def set_quota(self, size):
        buckets = self.host.node.buckets
        await self.host.run(buckets.configure(self.vault.bucket.id, {"quotas": [size, None]}))


class Friendship:
    """Anna and Ben. Each has the backups `local` and `offsite`."""

    def __init__(self, monkeypatch, seed):
        self.loop = asyncio.get_running_loop()
        self.wire, traffic = Wire(monkeypatch), record_traffic(monkeypatch)
        self.homes = self.anna, self.ben = [Home(name, self.wire, seed) for name in ("anna", "ben")]
        self.models = {home: Model(home, seed) for home in self.homes}
        self.local = {home: Backup(home, self.models[home], home, traffic) for home in self.homes}
        self.offsite = {
            home: Backup(home, self.models[home], other, traffic)
            for home, other in zip(self.homes, reversed(self.homes), strict=True)
        }
        self.backups = [*self.local.values(), *self.offsite.values()]
        self.day = 0

    async def set_up(self, photos, first_days, space):
        """Pair the boxes as the manual says. Then the link becomes so slow that their objects
        take `first_days`."""
        for home in self.homes:
            await home.start()
            await self.models[home].fill(photos)
        anna, ben = self.homes
        code = await anna.run(anna.friends.invite("ben", space, DAY, "anna"))
        await ben.run(ben.friends.add(code, "anna", space))
        await asyncio.sleep(2)
        self.wire.bytes_per_second = 10_000  # The node waits for less than a minute here.
        await asyncio.gather(*(each.home.run(each.begin()) for each in self.backups))
        self.wire.bytes_per_second = sum(map(len, self.models[anna].objects.values())) / (
            first_days * DAY
        )

    async def _skip_ahead(self, end):
        while True:
            await asyncio.sleep(0.3)
            self._observe()
            now, arrival = self.loop.time(), self.wire.next_arrival
            # A job that does not wait for the link waits for a timer.
            jobs = self.backups if arrival == math.inf else self.local.values()
            is_busy = any(e.home.node and e.state in ("running", "verifying") for e in jobs)
            most = _BUSY_JUMP_SECONDS if is_busy else _IDLE_JUMP_SECONDS
            if (seconds := min(most, arrival - now, end - now, *self._due_in())) > 0:
                self.loop.jump_if_quiet(seconds)

    def _due_in(self):
        for each in self.backups:
            if each.home.node:
                schedule, now_ms = each.schedule, each.home.host.clock.now_ms()
                checked_ms = (schedule.verification or [schedule.since_ms])[0]
                for last_ms in (schedule.good_ms or 0, checked_ms):
                    if (left := (last_ms - now_ms) / 1000 + DAY + _BUSY_JUMP_SECONDS) > 0:
                        yield left

    def _observe(self):
        for each in self.backups:
            if each.home.node:
                each.observe(each.home.host.clock.now_us() / 1e6 - self.loop.time())

    async def wait(self, seconds):
        async with in_background(self._skip_ahead(self.loop.time() + seconds)):
            await asyncio.sleep(seconds)
        self._observe()

    async def wait_for(self, condition, hours, step=HOUR):
        end = self.loop.time() + hours * HOUR
        while not condition() and self.loop.time() < end:
            await self.wait(step)
        assert condition(), f"not within {hours} hours, on day {self.day}"

    async def live_until(self, day):
        """Let the owners make each day's changes."""
        while self.day < day:
            await self.wait(max(0, (self.day + 1) * DAY - self.loop.time()))
            self.day += 1
            self.loop.renew_turns()
            for home in self.homes:
                home.host.files.drop_journal()
                await self.models[home].change(self.day)
            for each in self.offsite.values():
                sizes = (await each.files()).values()
                each.sizes.append((self.loop.time(), sum(sizes), len(sizes)))
                each.failing_days += each.schedule.failure is not None
            if self.day % 5 == 0:  # A day leaves about 10 MB of cyclic garbage.
                self.loop.forget_idle_executors()
                gc.collect()

    async def live_for(self, days):
        await self.live_until(math.ceil(self.loop.time() / DAY - 0.01) + days)

    async def while_sending(self, home):
        """Return in the middle of a run that sends several packs to the friend."""
        backup = self.offsite[home]
        for number in range(3 * PACK_BYTES // PHOTO_BYTES):
            await self.models[home].store(f"holiday/{self.day}/{number}", PHOTO_BYTES)
        sent = backup.traffic.sent[Kind.DATA]
        await backup.home.run(backup.request_run())
        await self.wait_for(lambda: backup.traffic.sent[Kind.DATA] >= sent + PACK_BYTES, 12, 120)
        assert backup.state == "running"

    def interrupt(self):
        for each in self.backups:
            each.interruptions.append(self.loop.time())

    async def restart(self, home):
        self.interrupt()
        await home.stop()
        await home.start()

    @contextlib.asynccontextmanager
    async def power_cut(self, home):
        self.interrupt()
        home.cut_power()
        yield
        await home.start()

    @contextlib.asynccontextmanager
    async def outage(self):
        self.interrupt()
        self.wire.cut()
        yield
        self.wire.is_cut = False
