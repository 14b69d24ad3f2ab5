"""Updates the program from a file that a logged-in user uploads.

    GET  /api/update    {"form", "version", "takesUpdates", "ready", "failed"}
    PUT  /api/update    upload the .update file; returns {"version", "date"} once it is verified
    POST /api/update    {"version", "password"}: restart the node with that version

No part of a file is stored or run before its signature is verified. The single-file program
replaces itself. A Debian package is passed to the privileged service, if that is available.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final, Protocol

from aiohttp import web

from garage_lite import __version__
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.privileged.client import Caretaker
from garage_lite.privileged.protocol import Refused
from garage_lite.updates.install import Taking
from garage_lite.updates.key import PUBLIC_KEY
from garage_lite.updates.manifest import (
    PACKAGE,
    PROGRAM,
    Head,
    Installed,
    Product,
    chosen,
    is_whole,
    read_head,
)
from garage_lite.updates.plan import Record, Stage
from garage_lite.updates.program import (
    Form,
    installed_as,
    own_architecture,
    own_file,
    own_place,
    require_one_file,
    require_start,
    start_again,
)
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers import login
from garage_lite.web.console.state.context import Console, Route, Visit, as_json

SILENT_SECONDS_MAX: Final = 30.0
ANSWER_SECONDS: Final = 0.5
"""Delay before the restart, so that the last response can be sent."""


class Way(Protocol):
    """The method by which this installation is updated."""

    form: str
    """The form of the product that this installation needs."""
    goes_back: bool
    """Whether the previous version is restored automatically if the new one does not start."""

    def failed(self) -> tuple[str, str] | None:
        """Return the last version that failed to start, and the reason. Raises OSError."""
        ...

    def take(self, product: Product, version: str) -> Taking:
        """Prepare to receive the product's file. Raises UpdateRefused or OSError."""
        ...

    def took(self, path: str, version: str, head: bytes) -> None:
        """Finish receiving the update, which is now at `path`, complete and verified. Raises
        UpdateRefused or OSError."""
        ...

    async def begin(self, version: str) -> None:
        """Start installing the received version. Raises OSError."""
        ...


class OneFile:
    """Updates by replacing the program's own executable."""

    form, goes_back = PROGRAM, True

    def failed(self) -> tuple[str, str] | None:
        record = own_place().record()
        if record is None or record.stage is not Stage.FAILED:
            return None
        return record.version, record.why

    def take(self, product: Product, version: str) -> Taking:
        place = own_place()
        try:
            return place.take(product, version, own_file())
        except PermissionError as error:
            raise UpdateRefused(
                f"The node may not write to {place.directory}, where its program lies. On its"
                " machine, run as root: garage-lite update FILE"
            ) from error

    def took(self, path: str, version: str, head: bytes) -> None:
        require_start(path, version)

    async def begin(self, version: str) -> None:
        await asyncio.to_thread(own_place().begin, Record(version))
        asyncio.get_running_loop().call_later(ANSWER_SECONDS, start_again)


class Package:
    """Updates by having the privileged service install the package, which restarts the node."""

    form, goes_back = PACKAGE, False

    def __init__(self, console: Console, caretaker: Caretaker) -> None:
        self._console, self._caretaker = console, caretaker

    def failed(self) -> tuple[str, str] | None:
        return self._console.failed_version

    def take(self, product: Product, version: str) -> Taking:
        return self._console.offer.take(product)

    def took(self, path: str, version: str, head: bytes) -> None:
        self._console.offer.complete(head)

    async def begin(self, version: str) -> None:
        self._console.failed_version = None
        self._console.installing = asyncio.create_task(self._install(version))

    async def _install(self, version: str) -> None:
        async with self._console.updating:
            try:
                await self._caretaker.ask("install_update")
            except Refused as refused:
                self._console.failed_version = version, refused.message
            await asyncio.to_thread(self._console.offer.withdraw)


def way_of(console: Console) -> Way:
    """Return the update method of this installation.

    Raises UpdateRefused if the console cannot update the node. The message explains how to update
    it instead.
    """
    caretaker = console.caretaker
    if installed_as() is Form.FOLDER and caretaker and console.files.exists(caretaker.path):
        return Package(console, caretaker)
    require_one_file()
    return OneFile()


async def show(visit: Visit) -> web.StreamResponse:
    """Return the update status.

    `ready` is a version that was uploaded and is waiting to be started. `failed` is the last
    version that failed to start, with the reason.
    """
    way, failed = None, None
    with contextlib.suppress(UpdateRefused):
        way = way_of(visit.console)
        failed = await asyncio.to_thread(way.failed)
    return as_json(
        {
            "form": installed_as().name.lower(),
            "version": __version__,
            "takesUpdates": way is not None and bool(PUBLIC_KEY),
            "goesBack": way is not None and way.goes_back,
            "ready": visit.console.checked_version or None,
            "failed": failed and {"version": failed[0], "why": failed[1]},
        }
    )


async def take(visit: Visit) -> web.StreamResponse:
    way = way_of(visit.console)
    if visit.console.updating.locked():
        raise AdminError("OperationAborted", "Another update is being taken in.")
    async with visit.console.updating:
        visit.console.checked_version = ""
        head = await _taken(visit, way)
        visit.console.checked_version = head.manifest.version
    return as_json({"version": head.manifest.version, "date": head.manifest.date})


async def _taken(visit: Visit, way: Way) -> Head:
    """Receive and verify the uploaded file, and return its header. Raises UpdateRefused or
    OSError."""
    beginning = b""
    while not is_whole(beginning) and (more := await _read(visit)):
        beginning += more
    head = read_head(beginning, PUBLIC_KEY)
    installed = Installed(__version__, FORMAT, own_architecture(), way.form)
    product = chosen(head, installed, no_way_back=not way.goes_back)
    if not head.carried:
        raise UpdateRefused("This file is only about an update: choose the bigger one")
    version = head.manifest.version
    taking = await asyncio.to_thread(way.take, product, version)
    try:
        data = beginning[head.length :]
        while data:
            await asyncio.to_thread(taking.write, data)
            data = await _read(visit)
        path = await asyncio.to_thread(taking.end)
    finally:
        await asyncio.to_thread(taking.close)
    await asyncio.to_thread(way.took, path, version, beginning[: head.length])
    return head


async def _read(visit: Visit) -> bytes:
    """Return the next chunk of the request body, or b"" at its end."""
    try:
        async with asyncio.timeout(SILENT_SECONDS_MAX):
            return await visit.request.content.readany()
    except TimeoutError as error:
        raise bad_request("the upload has stopped") from error


async def begin(visit: Visit) -> web.StreamResponse:
    """Install the uploaded version. The password is required, so that an unattended logged-in
    browser is not enough."""
    console, fields = visit.console, await visit.json()
    await login.require_password(visit, str(fields.get("password", "")))
    version = fields.get("version")
    if not version or version != console.checked_version or console.updating.locked():
        raise bad_request("that version was not uploaded")
    console.checked_version = ""
    await way_of(console).begin(str(version))
    return as_json({})


ROUTES: Final = (
    Route("GET", "/api/update", show),
    Route("PUT", "/api/update", take),
    Route("POST", "/api/update", begin),
)
