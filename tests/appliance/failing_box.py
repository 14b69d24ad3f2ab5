"""An appliance's files on disks that can misbehave, with a stand-in for its node."""

from __future__ import annotations

import asyncio
import errno

from garage_lite.appliance.disk_job import DiskJobRunner
from garage_lite.appliance.main import ApplianceOptions, garage_toml
from garage_lite.appliance.offline_jobs import JobRunner
from garage_lite.appliance.settings import SettingsFile
from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags, write_secret
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.services.backup.host import Host
from garage_lite.web.console.state.machine import SetupPlan
from tests.disks.faulty_files import FaultyFiles
from tests.disks.machine import MOUNTINFO
from tests.support.waiting import until_async


def contents(root):
    files = (path for path in root.rglob("*") if path.is_file() and path.name != "lock")
    return {str(path.relative_to(root)): path.read_bytes() for path in files}


def fail(*_):
    raise OSError(errno.EIO, "Input/output error")


class Box:
    """The first disk is `old`. The node empties a directory once `outcome` is set."""

    def __init__(self, root):
        self.root, self.config = root, root / "card/garage.toml"
        self.old, self.new = root / 'é "old"/garage-lite', root / "new/garage-lite"
        for path in (self.old / "meta/metalog", self.old / "data/packs", self.new, root / "card"):
            path.mkdir(parents=True)
        write_secret(f"{self.old}/meta/rpc_secret", "ab" * 32)
        (self.old / "meta/https").mkdir()
        (self.old / "meta/https/settings.json").write_text("{}")
        (self.old / "data" / MARKER_NAME).write_text("marker")
        (self.old / "data/packs/1").write_bytes(b"blocks")
        plan = SetupPlan(str(self.old), 1, "home")
        self.config.write_text(garage_toml(plan, ApplianceOptions(str(root)), False))
        self.host = Host()
        self.files = self.host.files = FaultyFiles(self.host.files)
        self.old_disk, self.new_disk = map(self.files.disk, (self.old.parent, self.new.parent))
        self.settings = SettingsFile(self.files, str(self.config), lambda: False)
        self.outcome, self.reports, self.backups = "finished", {}, []
        self.states, self.details = {}, {}
        self.released, self.starts, self.is_up, self.can_start = [], [], True, True
        self.boot()

    def boot(self):
        self.jobs = DiskJobRunner(self.host, self.settings, self)
        self.repairs = JobRunner(self.host, self.settings, self.resume, self.jobs)

    def show_mounts(self, text):
        """Let the box read this instead of the machine's table of mounts."""
        (shown := self.root / "mountinfo").write_text(text)
        real = self.files.open
        self.files.open = lambda path, mode: real(str(shown) if path == MOUNTINFO else path, mode)

    def loaded(self):
        return load(str(self.config), GlobalFlags())

    def paths(self):
        config = self.loaded()
        return config.metadata_dir, [each.path for each in config.data_dir]

    async def add_disk(self, name):
        """Return the data directory of a further disk."""
        (path := self.root / name / "garage-lite").mkdir(parents=True)
        self.files.disk(path.parent)
        await self.settings.add_data_directory(str(path))
        (path / "data" / MARKER_NAME).write_text("marker")
        return path / "data"

    async def replace(self):
        await self.jobs.request(await self.jobs.plan("", str(self.new)))
        return await self.run()

    async def run(self, condition=None):
        """Run the job to its end, or cut the power as soon as `condition` holds."""
        async with self.jobs.running():
            await until_async(condition or (lambda: not self.jobs.job.is_running))
            await self.jobs._files.flush()
            await asyncio.sleep(0)
        return self.jobs.job

    # --- NodeControl

    async def resume(self):
        if self.can_start and not self.jobs.uses_files:
            self.is_up = True
            self.starts.append(self.paths())

    async def stop_for_job(self):
        self.is_up = False
        return True

    async def call_node(self, call):
        operation, body = call.name, call.request
        if not self.is_up:
            return None
        if operation == "ListDisks":
            paths = self.paths()[1]
            return {"disks": [{"path": p, "state": self.states.get(p, "working")} for p in paths]}
        if operation == "GetDiskJobs":
            return {"jobs": list(map(self.report, self.reports))}
        assert body["disk"] in self.paths()[1] or self.reports[body["disk"]] is None
        self.reports[body["disk"]] = "canceled" if operation == "CancelDiskJob" else None
        self.details |= {"gone": True} if body.get("gone") else {}
        return self.report(body["disk"])

    def report(self, path):
        state = self.reports[path] or self.outcome
        counts = ("bytesDone", "bytesTotal", "unreadableBlocks", "healedBlocks", "lostFileCount")
        return {
            "path": path, "state": state, "ended": None if state == "running" else "2026-01-01",
            "phase": None, "gone": False, "error": None, "stillUsed": [], "canUnplug": True,
            **dict.fromkeys(counts, 0), **self.details,
        }  # fmt: skip

    def backup_folders(self):
        return self.backups

    async def release_disk(self, mount):
        self.released.append(mount)
        return bool(mount)
