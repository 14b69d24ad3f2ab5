"""How this installation takes an update, whether it was uploaded or downloaded."""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.ports import Files
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.updates import package
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import (
    PACKAGE,
    PROGRAM,
    Artifact,
)
from garage_lite.updates.plan import UpdateRecord, UpdateStage
from garage_lite.updates.program import (
    own_file,
    own_installation,
    request_restart,
    require_replaceable,
    require_runnable,
)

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
