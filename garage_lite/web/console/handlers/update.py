"""A new version of the program, brought by whoever is logged in.

GET  /api/update    {"form", "version", "takesUpdates", "ready", "failed"}
PUT  /api/update    the .update file; answers {"version", "date"} once it is checked
POST /api/update    {"version", "password"}: restart the node as that version

Nothing of a file is kept, still less run, before its signature was found good. The one-file program
replaces itself; a Debian package is handed to the caretaker, where there is one.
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
"""For the last answer of this version to leave."""


class Way(Protocol):
    """How this installation gets a new version."""

    form: str
    """Of the product that fits."""
    goes_back: bool
    """By itself, if the new version does not run."""

    def failed(self) -> tuple[str, str] | None:
        """The newest version that did not run, and why. Raises OSError."""
        ...

    def take(self, product: Product, version: str) -> Taking:
        """Raises UpdateRefused, OSError."""
        ...

    def took(self, path: str, version: str, head: bytes) -> None:
        """It lies at `path`, signed and whole. Raises UpdateRefused, OSError."""
        ...

    async def begin(self, version: str) -> None:
        """Raises OSError."""
        ...


class OneFile:
    """The program's own file is replaced."""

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
    """The caretaker has the system install it, which restarts the node."""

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
    """Raises UpdateRefused where this console can't update the node; it tells who can."""
    caretaker = console.caretaker
    if installed_as() is Form.FOLDER and caretaker and console.files.exists(caretaker.path):
        return Package(console, caretaker)
    require_one_file()
    return OneFile()


async def show(visit: Visit) -> web.StreamResponse:
    """`ready`: a version that was uploaded and waits for its start; `failed`: the newest that did
    not run, and why."""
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
    """Of what has now come in. Raises UpdateRefused, OSError."""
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
    """What has come; b"" at the end."""
    try:
        async with asyncio.timeout(SILENT_SECONDS_MAX):
            return await visit.request.content.readany()
    except TimeoutError as error:
        raise bad_request("the upload has stopped") from error


async def begin(visit: Visit) -> web.StreamResponse:
    """Whoever found a browser open can't do it: it takes the password."""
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
