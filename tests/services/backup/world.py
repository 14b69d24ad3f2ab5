"""A single node on a simulated disk, with the means to back it up and restore it."""

import contextlib
import functools
import random
import shutil
import tempfile
import tomllib
import weakref
from dataclasses import replace
from pathlib import Path

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.node import Platform, running_node
from garage_lite.services.backup.check.verify import verify
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.host import Host, is_trial_restore
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import describe, open_repository
from garage_lite.services.backup.repository.pack import path_of
from garage_lite.services.backup.restore.destination import Destination
from garage_lite.services.backup.restore.run import restore
from garage_lite.services.backup.service import BackupService
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy
from tests.support.objects import get_or_none, put

FOLDER = "/usb/backup"
LOCATION = Location(FOLDER)
CONFIG_FILE = "/node/garage.toml"
LOG_FILE_BYTES = 32 * 1024
BLOCK_BYTES = 4096
CONFIG = f"""\
metadata_dir = "/node/meta"
data_dir = "/node/data"
replication_factor = 1
block_size = {BLOCK_BYTES}
disable_scrub = true
rpc_bind_addr = "127.0.0.1:3901"
rpc_secret = "{"5" * 64}"

[s3_api]
s3_region = "garage"
"""


def content(seed, blocks=2):
    return random.Random(seed).randbytes(blocks * BLOCK_BYTES)


def ignore(progress):
    pass


def located(place):
    return place if isinstance(place, Location) else Location(place)


class SimHost(Host):
    """A machine with one process, on which /usb is a mount point while `is_mounted`."""

    def __init__(self, files=None, seed=0):
        self.files, self.clock, self.entropy = files or SimFiles(), SimClock(), SimEntropy(seed)
        self.is_mounted = True
        if files is None:
            make_directory_durably(self.files, "/usb")

    def lock_folder(self, path, *, to_write):
        return contextlib.nullcontext()

    def lock_node(self, directory):
        return contextlib.nullcontext()

    def keeping_owner(self, directory, names):
        return contextlib.nullcontext()

    @functools.cached_property
    def real_directory(self):
        """SQLite can't use the simulated disk. The directory is removed with this object."""
        path = tempfile.mkdtemp(prefix="garage-lite-cache-")
        weakref.finalize(self, shutil.rmtree, path, ignore_errors=True)
        return Path(path)

    def cache_folder(self, path, *, create=True):
        folder = self.real_directory / path.replace("/", "-")
        if create:
            folder.mkdir(exist_ok=True)
        return str(folder) if folder.exists() else None

    def is_another_users(self, path):
        return False

    def cache_files(self):
        return sorted(self.real_directory.glob("*/*.sqlite"))

    def resolve(self, path):
        return path

    def mount_point(self, path):
        return "/usb" if self.is_mounted and path.startswith("/usb") else "/"

    def file_stamp(self, path):
        return self.read(path)

    def may_write(self, directory):
        return not directory.startswith("/usr")

    def user_for(self, name, paths):
        return None

    def write(self, path, data):
        directory, _, name = path.rpartition("/")
        make_directory_durably(self.files, directory)
        replace_whole(self.files, directory, name, data)

    def read(self, path):
        return read_whole(self.files, path, 1 << 30)

    def contents(self, directory=""):
        return {p: self.read(p) for p in self.files.paths() if p.startswith(f"{directory}/")}

    def unplug(self):
        self.files.rename("/usb", "/unplugged")
        self.files.make_directory("/usb")
        self.is_mounted = False

    def plug_in(self):
        self.files.remove_directory("/usb")
        self.files.rename("/unplugged", "/usb")
        self.is_mounted = True

    def new_machine(self):
        """Return an empty machine to which a copy of the backup disk is connected."""
        other = SimHost(seed=1)
        for path, data in self.contents("/usb").items():
            other.write(path, data)
        return other

    async def root(self, path=FOLDER):
        return (await describe(self, located(path))).root

    async def _place_of(self, blob):
        async with open_repository(self, LOCATION) as repository:
            statement = (
                "SELECT kind, name, offset FROM blobs JOIN packs ON id = pack WHERE blob = ?"
            )
            (kind, name, offset), *_ = await repository.blobs.scratch.query(statement, blob)
        return f"{FOLDER}/{path_of(kind, name)}", offset

    async def pack_of(self, blob):
        return (await self._place_of(blob))[0]

    async def damage(self, blob):
        """Flip a bit of a blob in the unencrypted backup."""
        self.files.rot(*await self._place_of(blob))

    async def verify(self, path=FOLDER, **options):
        return await verify(self, located(path), ignore, **options)

    async def restore(self, into=None, path=FOLDER, is_trial=False, **options):
        destination = Destination(CONFIG_FILE, into, is_trial=is_trial)
        return await restore(
            self, located(path), destination, ignore, log_file_bytes=LOG_FILE_BYTES, **options
        )

    def config(self):
        return from_table(
            tomllib.loads(self.read(CONFIG_FILE).decode()), CONFIG_FILE, GlobalFlags()
        )

    @contextlib.asynccontextmanager
    async def running(self):
        if not self.files.exists(CONFIG_FILE):
            self.write(CONFIG_FILE, CONFIG.encode())
        config = self.config()
        key = load_or_create_node_key(self.files, config.metadata_dir, self.entropy)
        platform = Platform(self.files, self.clock, self.entropy)
        platform = replace(platform, is_trial_restore=is_trial_restore(self, config))
        async with running_node(config, key, platform, LOG_FILE_BYTES) as node:
            await node.layout.use_single_node(1 << 30)
            yield Running(self, node)

    async def objects(self):
        """Start the node, and return the content of each object."""
        async with self.running() as running:
            return await running.objects()


class Running:
    def __init__(self, host, node):
        self.host, self.node = host, node
        self.service = BackupService(host, node, "attic", node.config.metadata_dir)

    async def bucket(self):
        if not self.node.catalog.buckets():
            await self.node.buckets.create(global_alias="photos")
        return self.node.catalog.resolve("photos")

    async def put(self, **objects):
        bucket = await self.bucket()
        for key, data in objects.items():
            await put(self.node, bucket, key, data)

    async def delete(self, key):
        await self.node.objects.delete(await self.bucket(), key.encode())

    async def objects(self):
        bucket = await self.bucket()
        entries = (await self.node.listing.objects(bucket.id)).entries
        return {e.key.decode(): await get_or_none(self.node, bucket, e.key) for e in entries}

    async def back_up(self, report=ignore, path=FOLDER, **options):
        async with self.service.source(located(path).address) as source:
            return await create(self.host, source, located(path), report, **options)
