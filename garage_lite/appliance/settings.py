"""The settings in an appliance's garage.toml that its owner can change in the console."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from garage_lite.appliance.config_edit import read_settings, with_setting
from garage_lite.appliance.data_locations import DATA, METADATA
from garage_lite.appliance.disk_plan import Change, directories, with_changes
from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.markers import MARKER_NAME, marker_id, marker_node
from garage_lite.core.disk.block.directories import is_unused, offer_directory
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import ConfigError, DataDirError
from garage_lite.core.health.disks import DiskState
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.text.message import coded, said
from garage_lite.system import environment
from garage_lite.web.console.state.machine import Addresses

_BYTES_MAX: Final = 64 * KIB


def appliance_flags() -> GlobalFlags:
    """Return the one variable of the environment that applies to an appliance's configuration."""
    allow = GlobalFlags().with_environment(environment()).allow_world_readable_secrets
    return GlobalFlags(allow_world_readable_secrets=allow)


class SettingsFile:
    """Reads and edits garage.toml. Methods raise GarageLiteError or OSError, and then the file is
    unchanged."""

    def __init__(self, files: Files, path: str, restart: Callable[[], bool]) -> None:
        """`restart` restarts the process if something would start it again, and returns whether it
        does."""
        self._files, self.path, self.restart = files, path, restart
        self._lock = asyncio.Lock()

    async def addresses(self) -> Addresses:
        found = read_settings(await asyncio.to_thread(self.read))
        console = found.get("console")
        url = console.get("public_url", "") if isinstance(console, dict) else ""
        return Addresses(str(found.get("rpc_public_addr", "")), str(url))

    async def set_addresses(self, addresses: Addresses) -> None:
        def edit(text: str) -> str:
            text = with_setting(text, "", "rpc_public_addr", addresses.peers)
            return with_setting(text, "console", "public_url", addresses.console)

        await self.change(edit)

    async def data_directories(self) -> list[str]:
        return [each.path for each in directories(await asyncio.to_thread(self.read))[1]]

    async def add_data_directory(
        self, path: str, state_of: Callable[[str], DiskState] = lambda _: DiskState.WORKING
    ) -> None:
        await self.change(lambda text: self._with_data_directory(text, path, state_of))

    def _with_data_directory(
        self, text: str, path: str, state_of: Callable[[str], DiskState]
    ) -> str:
        """Add the directory for blocks below `path`. Each disk's share follows its size."""
        config, added = load(self.path, appliance_flags()), f"{path}/{DATA}"
        if any(each.path == added for each in config.data_dir):
            return text
        own = {self._marked_by(each.path) for each in config.data_dir} - {""}
        is_ours = self._marked_by(added) in own  # it was this node's data disk before
        is_new = is_unused(self._files, added) and not self._files.exists(f"{path}/{METADATA}")
        if not (is_ours or is_new):
            raise DataDirError(said(t"{path} holds the data of another node"))
        if is_ours and state_of(marker_id(added, self._marker(added)).hex()) is DiskState.EMPTIED:
            raise DataDirError(
                coded(
                    "replace.emptied",
                    t"{path} holds old data that the node has moved away. If files are missing,"
                    t" keep it: remove the missing disk first, and then add this one. Otherwise"
                    t" erase the disk to use it again.",
                )
            )
        if is_new:
            offer_directory(self._files, added)
        size = self._files.total_bytes
        entries: list[dict[str, Any]] = [
            {"path": each.path, "read_only": True}
            if each.read_only
            else {"path": each.path, "capacity": str(each.capacity or size(each.path))}
            for each in config.data_dir
        ]
        entries.append({"path": added, "capacity": str(size(path))})
        return with_setting(text, "", "data_dir", entries)

    def _marked_by(self, directory: str) -> str:
        return marker_node(self._marker(directory))

    def _marker(self, directory: str) -> str:
        marker = read_whole(self._files, f"{directory}/{MARKER_NAME}", 4 * KIB) or b""
        return marker.decode("utf-8", "replace")

    async def apply(self, changes: Callable[[str], list[Change]]) -> None:
        await self.change(lambda text: with_changes(text, changes(text)))

    async def change(self, edit: Callable[[str], str]) -> None:
        """Replace the text by what `edit` returns for it. `edit` may block."""
        async with self._lock:
            await asyncio.to_thread(lambda: self.replace(edit(self.read())))

    def read(self) -> str:
        """Return the text. This blocks."""
        try:
            return (read_whole(self._files, self.path, _BYTES_MAX) or b"").decode()
        except UnicodeDecodeError as error:
            raise ConfigError(said(t"{self.path} is not saved as UTF-8")) from error

    def replace(self, text: str) -> None:
        """Replace the file, but only by one that the node accepts. This blocks."""
        directory, _, name = self.path.rpartition("/")
        draft = f"{self.path}.draft"
        replace_whole(self._files, directory, f"{name}.draft", text.encode())
        try:
            load(draft, appliance_flags())
        finally:
            self._files.remove(draft)
        replace_whole(self._files, directory, name, text.encode())
