"""Receives and installs one update at a time, for the console and for automatic updates.

It lasts as long as the process, because an update may be the remedy for a node that does not start.
No part of a file is stored or run before its signature is verified.

An `UpdateMethod` is how this installation takes an update, whether it was uploaded or downloaded.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from garage_lite import __version__
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.core.ports import Clock, Files
from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.updates import key, package
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import (
    PACKAGE,
    PROGRAM,
    Artifact,
    InstalledVersion,
    ReleaseManifest,
    UpdateHeader,
    is_header_complete,
    is_signed_with,
    read_header,
    select_artifact,
    version_key,
)
from garage_lite.updates.peers import PeerVersion, require_no_old_peer
from garage_lite.updates.plan import UpdateRecord, UpdateStage
from garage_lite.updates.program import (
    CONTAINER_DIRECTORY,
    InstallKind,
    installed_as,
    own_architecture,
    own_file,
    own_installation,
    request_restart,
    require_one_file,
    require_replaceable,
    require_runnable,
)
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
lazy from garage_lite.updates.freshness import load_seen

log = logging.getLogger(__name__)
RESTART_DELAY_SECONDS: Final = 0.5
"""Delay before the restart, so that the last response can be sent."""


class UpdateMethod(Protocol):
    """The method by which this installation is updated."""

    form: str
    """The form of the product that this installation needs."""

    def failed(self) -> tuple[str, str] | None:
        """Return the last version that failed to start, and the reason. Raises OSError."""
        ...

    def start_receiving(self, product: Artifact, version: str) -> UpdateDownload:
        """Prepare to receive the product's file. Raises UpdateRefused or OSError."""
        ...

    def finish_receiving(self, path: str, version: str, head: bytes) -> None:
        """Finish receiving the update, which is now at `path`, complete and verified. Raises
        UpdateRefused or OSError."""
        ...

    async def install(self, version: str) -> None:
        """Install the received version, which restarts the node. Raises UpdateRefused or
        OSError."""
        ...


class SingleFileUpdate:
    """Updates by replacing the program's own executable."""

    form = PROGRAM

    def failed(self) -> tuple[str, str] | None:
        record = own_installation().record()
        if record is None or record.stage is not UpdateStage.FAILED:
            return None
        return record.version, record.why

    def start_receiving(self, product: Artifact, version: str) -> UpdateDownload:
        require_replaceable()
        return own_installation().start_download(product, version, own_file())

    def finish_receiving(self, path: str, version: str, head: bytes) -> None:
        require_runnable(path, version)

    async def install(self, version: str) -> None:
        await asyncio.to_thread(own_installation().create_record, UpdateRecord(version))
        await asyncio.sleep(RESTART_DELAY_SECONDS)
        request_restart()
        await asyncio.Event().wait()  # The caller keeps its lock until the node stops.


class PackageUpdate:
    """Updates by having the privileged service install the package, which restarts the node."""

    form = PACKAGE

    def __init__(self, files: Files, directory: str, privileged: PrivilegedClient) -> None:
        self._files, self._privileged = files, privileged
        self._staged = package.StagedPackage(files, directory)

    def failed(self) -> tuple[str, str] | None:
        return package.rolled_back(self._files)

    def start_receiving(self, product: Artifact, version: str) -> UpdateDownload:
        if package.is_on_trial():
            raise UpdateRefused("The previous update has not finished yet.")
        return self._staged.start_download(product)

    def finish_receiving(self, path: str, version: str, head: bytes) -> None:
        self._staged.complete(head)

    async def install(self, version: str) -> None:
        try:
            await self._privileged.call("install_update")
        except Refused as refused:
            raise UpdateRefused(refused.message) from refused
        finally:
            await asyncio.to_thread(self._staged.discard)


class Updater:
    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        privileged: PrivilegedClient | None,
        is_stopping: Callable[[], bool],
        peers: Callable[[], Sequence[PeerVersion]],
    ) -> None:
        """`directory` holds the update settings, and a package that waits to be installed.
        `is_stopping` returns whether the process has begun to shut down. `peers` returns none while
        the node does not run."""
        self._is_stopping, self.peers = is_stopping, peers
        self.files, self.directory, self._privileged = files, directory, privileged
        self._runner = WorkerRunner(clock, bool)
        self.lock = asyncio.Lock()
        """Held while an update is being received or installed."""
        self._uploaded: ReleaseManifest | None = None
        """That of an uploaded update that is complete and correctly signed."""
        self._failed: tuple[str, str] | None = None
        """The last version that failed before its trial, and the reason."""

    async def stop(self) -> None:
        await self._runner.stop()

    def holds_back_peers(self) -> bool:
        """Whether the other nodes must not restart now.

        A shutdown cancels the holder of `lock`, but the node answers its peers for some seconds
        more. They must not take their turn then.
        """
        return self.lock.locked() or self._is_stopping()

    def method(self) -> UpdateMethod:
        """Raises UpdateRefused, which explains how to update this installation instead."""
        privileged = self._privileged
        is_packaged = installed_as() is InstallKind.FOLDER
        if is_packaged and privileged and self.files.exists(privileged.path):
            return PackageUpdate(self.files, self.directory, privileged)
        require_one_file()
        return SingleFileUpdate()

    def require_releases(self) -> None:
        """Raise UpdateRefused unless this node can find and install releases by itself."""
        self.method()
        if not (key.RELEASE_URL and (key.PUBLIC_KEY or key.SECOND_KEY)):
            raise UpdateRefused(
                coded("update.no_address", "This build has no update key or no release address.")
            )

    def finds_releases(self) -> bool:
        try:
            self.require_releases()
        except UpdateRefused:
            return False
        return True

    def last_failure(self) -> tuple[str, str] | None:
        """Return the last version that failed and the reason, unless the node has got past it.
        Raises OSError."""
        try:
            failed = self._failed or self.method().failed()
            return failed if failed and version_key(failed[0]) > version_key(__version__) else None
        except UpdateRefused:  # This installation takes no updates, or the record names no version.
            return None

    def note_failure(self, version: str, reason: str) -> None:
        self._failed = version, reason

    def forget_failure(self) -> None:
        self._failed = None

    def forget_upload(self) -> None:
        """Call this before another file takes its place."""
        self._uploaded = None

    async def install(self, version: str) -> str | None:
        """Install a received version, or return and record why that failed. The caller holds
        `lock`."""
        self.forget_failure()
        try:
            await self.method().install(version)
        except (UpdateRefused, OSError) as error:
            log.error("Version %s was not installed: %s", version, error)
            self.note_failure(version, str(error))
            return str(error)
        return None

    # --- an uploaded file

    async def status(self) -> dict[str, Any]:
        """`ready` is a version that was uploaded and is waiting to be started. `failed` is the last
        version that failed to start, with the reason."""
        method = None
        with contextlib.suppress(UpdateRefused):
            method = self.method()
        is_busy = self.lock.locked()  # An earlier failure is not this attempt's.
        failed = None if is_busy else await asyncio.to_thread(self.last_failure)
        return {
            "form": installed_as().name.lower(),
            "version": __version__,
            "takesUpdates": method is not None and bool(key.PUBLIC_KEY or key.SECOND_KEY),
            "goesBack": method is not None,
            **_advice(method),
            "ready": self._uploaded.version if self._uploaded else None,
            "failed": failed and {"version": failed[0], "why": failed[1]},
        }

    async def upload(self, read: Callable[[], Awaitable[bytes]]) -> UpdateHeader:
        """Receive and verify a file. `read` returns b"" at its end. Raises AdminError,
        UpdateRefused or OSError."""
        method = self.method()
        if self.lock.locked():
            raise AdminError(
                "OperationAborted", coded("update.busy", "Another update is being uploaded.")
            )
        async with self.lock:
            self.forget_upload()
            replaced_keys = await asyncio.to_thread(self._replaced_keys)
            head = await _receive(read, method, replaced_keys, self.peers())
            self._uploaded = head.manifest
        return head

    def _replaced_keys(self) -> set[str]:
        """Return the keys that a list of releases has declared invalid."""
        *earlier, current = load_seen(self.files, self.directory).keys
        return {each for keys in earlier for each in keys} - {*current}

    async def start_install(self, version: object) -> None:
        """Install the uploaded version in the background. Raises AdminError for any other, or
        UpdateRefused."""
        uploaded = self._uploaded
        if not uploaded or version != uploaded.version or self.lock.locked():
            raise bad_request(coded("update.not_uploaded", "that version was not uploaded"))
        require_no_old_peer(self.peers(), uploaded.version, uploaded.since)
        self.forget_upload()

        async def work() -> None:
            await self.install(uploaded.version)

        await self.lock.acquire()
        self._runner.start_job(Job("Update", work, partial(self._end_install, uploaded.version)))

    async def _end_install(self, version: str, state: JobState, error: str | None) -> None:
        if error is not None:
            self.note_failure(version, error)
        self.lock.release()


def _advice(method: UpdateMethod | None) -> dict[str, str]:
    """Name the advice for a folder that no package manager may be able to update."""
    if own_file().startswith(f"{CONTAINER_DIRECTORY}/"):
        return {"advice": "container"}
    is_keyless = not (key.PUBLIC_KEY or key.SECOND_KEY)
    return {"advice": "no_key"} if method and method.form == PACKAGE and is_keyless else {}


async def _receive(
    read: Callable[[], Awaitable[bytes]],
    method: UpdateMethod,
    replaced_keys: set[str],
    peers: Sequence[PeerVersion],
) -> UpdateHeader:
    beginning = b""
    while not is_header_complete(beginning) and (more := await read()):
        beginning += more
    head = read_header(beginning, key.PUBLIC_KEY, key.SECOND_KEY)
    if any(is_signed_with(beginning, each) for each in replaced_keys):
        raise UpdateRefused(
            "This file is signed with a key that its publisher has replaced. Check for updates"
            " instead"
        )
    installed = InstalledVersion(__version__, FORMAT, own_architecture(), method.form)
    product = select_artifact(head, installed)
    if not head.embedded_name:
        raise UpdateRefused("This file only describes an update. Choose the larger file.")
    version = head.manifest.version
    require_no_old_peer(peers, version, head.manifest.since)
    receiver = await asyncio.to_thread(method.start_receiving, product, version)
    try:
        data = beginning[head.length :]
        while data:
            await asyncio.to_thread(receiver.write, data)
            data = await read()
        path = await asyncio.to_thread(receiver.finish)
    finally:
        await asyncio.to_thread(receiver.close)
    await asyncio.to_thread(method.finish_receiving, path, version, beginning[: head.length])
    return head
