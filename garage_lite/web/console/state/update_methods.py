"""How this installation takes an update, whether it was uploaded or downloaded."""

from __future__ import annotations

import asyncio
import logging
from typing import Final, Protocol

from garage_lite import __version__
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.text.coded import coded
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.updates import key, package
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import (
    PACKAGE,
    PROGRAM,
    Artifact,
    version_key,
)
from garage_lite.updates.plan import UpdateRecord, UpdateStage
from garage_lite.updates.program import (
    InstallKind,
    installed_as,
    own_file,
    own_installation,
    request_restart,
    require_one_file,
    require_replaceable,
    require_runnable,
)
from garage_lite.web.console.state.context import Console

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

    def __init__(self, console: Console, privileged: PrivilegedClient) -> None:
        self._console, self._privileged = console, privileged

    def failed(self) -> tuple[str, str] | None:
        return package.rolled_back(self._console.files)

    def start_receiving(self, product: Artifact, version: str) -> UpdateDownload:
        if package.is_on_trial():
            raise UpdateRefused("The previous update has not finished yet.")
        return self._console.staged_package.start_download(product)

    def finish_receiving(self, path: str, version: str, head: bytes) -> None:
        self._console.staged_package.complete(head)

    async def install(self, version: str) -> None:
        try:
            await self._privileged.call("install_update")
        except Refused as refused:
            raise UpdateRefused(refused.message) from refused
        finally:
            await asyncio.to_thread(self._console.staged_package.discard)


async def install_received(console: Console, version: str) -> None:
    """Install a version, or record why that failed. The caller holds `console.update_lock`."""
    console.failed_version = None
    try:
        await update_method(console).install(version)
    except (UpdateRefused, OSError) as error:
        log.error("Version %s was not installed: %s", version, error)
        console.failed_version = version, str(error)


def update_method(console: Console) -> UpdateMethod:
    """Return the update method of this installation.

    Raises UpdateRefused if the console cannot update the node. The message explains how to update
    it instead.
    """
    privileged = console.privileged
    if (
        installed_as() is InstallKind.FOLDER
        and privileged
        and console.files.exists(privileged.path)
    ):
        return PackageUpdate(console, privileged)
    require_one_file()
    return SingleFileUpdate()


def require_releases(console: Console) -> None:
    """Raise UpdateRefused unless this node can find and install releases by itself."""
    update_method(console)
    if not (key.RELEASE_URL and (key.PUBLIC_KEY or key.SECOND_KEY)):
        raise UpdateRefused(
            coded("update.no_address", "This build has no update key or no release address.")
        )


def finds_releases(console: Console) -> bool:
    try:
        require_releases(console)
    except UpdateRefused:
        return False
    return True


def last_failure(console: Console) -> tuple[str, str] | None:
    """Return the last version that failed and the reason, unless the node has got past it. Raises
    OSError."""
    try:
        failed = console.failed_version or update_method(console).failed()
        return failed if failed and version_key(failed[0]) > version_key(__version__) else None
    except UpdateRefused:  # This installation takes no updates, or the record names no version.
        return None
