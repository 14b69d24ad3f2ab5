"""A node whose automatic updates read a web server on loopback."""

from dataclasses import replace
from types import SimpleNamespace

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.workers.runtime.job import Job
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.auto_update import service, updater
from garage_lite.system import SystemEntropy
from garage_lite.updates import package
from garage_lite.updates.manifest import MANIFEST_NAME, signed_header
from tests.updates.programs import KEY, manifest_of
from tests.updates.releases import signed_feed


class Box:
    """A packaged node, which is also its own clock. It starts at 03:00 UTC."""

    def __init__(self, directory, releases):
        self.directory, self.releases = directory, releases
        self.hours, self.is_sane, self.waits, self.installed = 3, True, [], []
        self.peers, self.turns = [], 0

    def now_ms(self):
        return self.hours * 3_600_000

    def monotonic_us(self):
        return self.now_ms() * 1000

    async def restart(self):
        async def reason_to_wait(version):
            assert self.updater.lock.locked(), "the peers must see the update first"
            self.turns += 1
            return self.waits.pop(0) if self.waits else None

        async def call(operation):
            self.installed.append((self.directory / package.PACKAGE_FILE).read_text())

        self.privileged = SimpleNamespace(path=str(self.directory), call=call)
        self.updater = updater.Updater(
            LocalFiles(),
            str(self.directory),
            self,
            self.privileged,
            lambda: False,
            lambda: self.peers,
        )
        runner = WorkerRunner(self, lambda: self.is_sane)
        self.service = await service.AutoUpdate(
            self.updater, self, SystemEntropy(), runner, reason_to_wait, package.is_on_trial
        ).start()
        await self.service.stop()

    def publish(self, version, **changes):
        (self.directory / "new.deb").write_text(version)
        self.releases.publish(self.directory / "new.deb", version, **changes)

    async def after(self, hours=0):
        self.hours += hours
        while isinstance(job := await self.service._next_job(None), Job):
            await job.run()
        return self.service.status()


def release(box, version, signer=KEY, **changes):
    file = box.directory / f"{version}.deb"
    file.write_text(version)
    box.releases.files[file.name] = version.encode()
    return signed_header(replace(manifest_of(file, version), **changes), signer)


def serve(box, *headers, signer=KEY, **members):
    content = signed_feed(headers, signer, box.now_ms() // 1000, **members)
    box.releases.files[MANIFEST_NAME] = content
    return content
