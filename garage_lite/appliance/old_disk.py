"""Continues a node with a new card, after the wizard has been given the node's old disk.

The disk has the node's identity, its cluster, accounts, alerts, friends, backups and dynamic DNS
name. `card_copy.py` adds what was only on the card, unless version 0.2.0 or earlier last used the
disk. The metadata says which further data disks there are, also without that copy.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Any, Final

from garage_lite.appliance.card_copy import DOMAIN_FILE, CardCopy, discard_outdated_copy, read_copy
from garage_lite.appliance.config_edit import read_settings, with_setting
from garage_lite.appliance.data_locations import DATA, METADATA
from garage_lite.appliance.disk_plan import directories
from garage_lite.appliance.known_disks import mount_known
from garage_lite.core.block.markers import KnownDirectory, decode_remembered, readable_id
from garage_lite.core.disk.block.directories import REMEMBERED, read_marker
from garage_lite.core.disk.fs.atomic import make_directory_durably, replace_whole
from garage_lite.core.disk.fs.foreign import remove_tree
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.disk.lsm.recovery import recover
from garage_lite.core.errors import ConfigError, StorageFailed
from garage_lite.core.limits import LOG_FILE_BYTES
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.ports import Files
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.node import METALOG
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.services.backup.host import parent_of
from garage_lite.updates import settings as updates
from garage_lite.web.console.auth.account import NodeAccount
from garage_lite.web.console.listener import HTTPS_DIRECTORY
from garage_lite.web.console.state.machine import ContinuedNode

log = logging.getLogger(__name__)

UNUSED_CONFIG_NAME: Final = "garage.toml.from-old-card"
IMAGE_STATE: Final = "/var/lib/garage-lite-image"
"""Only a flashed system has this. The name of any other machine is its owner's business."""
IMAGE_HOSTNAME: Final = "garage"
RESTART_SECONDS: Final = 10.0
"""Time for the browser to load the page with the box's next address."""


class OldDisk:
    """The folder `path` with an existing node, as the appliance of `account` takes it over."""

    def __init__(
        self, files: Files, path: str, account: NodeAccount, privileged: PrivilegedClient
    ) -> None:
        self._files, self._account, self._privileged = files, account, privileged
        self._metadata, self._data = f"{path}/{METADATA}", f"{path}/{DATA}"
        self._copy: CardCopy | None = None
        self._old_config = ""
        """The old card's garage.toml with this machine's paths, or "" if it can't be used."""
        self.has_added_domain = False

    async def configurations(self, new: str) -> list[str]:
        """Mount the node's other data disks, and return the texts of garage.toml to try, in order.

        `new` is the wizard's text. The later ones are based on it, because the old card's text may
        name files or addresses that this machine lacks. Raises GarageLiteError or OSError.
        """
        text, old, listed = "", {}, []
        try:
            await asyncio.to_thread(discard_outdated_copy, self._files, self._metadata)
            self._copy = await asyncio.to_thread(read_copy, self._files, self._metadata)
            if self._copy is not None:
                moved = _moved(self._copy.config, self._metadata)
                old, (metadata, data) = read_settings(moved), directories(moved)
                if metadata == self._metadata:  # Otherwise its path is written in another way.
                    text, listed = moved, [each.path for each in data]
        except (OSError, ValueError, ConfigError) as error:
            log.warning("The old card's settings in %s can't be used: %s", self._metadata, error)
        used = await asyncio.to_thread(self._data_directories)
        paths = list(dict.fromkeys([*listed, *used])) or [self._data]
        await mount_known(self._files, self._privileged, paths)
        data_dir = await asyncio.to_thread(self._data_dir, paths, old.get("data_dir"))
        if text:
            with suppress(ConfigError):  # It can't be edited, so the wizard's text applies.
                if paths != listed:
                    text = with_setting(text, "", "data_dir", data_dir)
                self._old_config = text
        new = with_setting(new, "", "data_dir", data_dir)
        return list(filter(None, dict.fromkeys([self._old_config, _with_addresses(new, old), new])))

    def _data_directories(self) -> list[str]:
        """Return the directories of the node's last run. The chosen one may have a new path."""
        own = readable_id(read_marker(self._files, self._data).marker)
        try:
            known = _remembered(self._files, f"{self._metadata}/{METALOG}")
        except StorageFailed as error:  # The node may start nevertheless, and report the damage.
            log.warning("The list of the node's data disks can't be read: %s", error.message)
            return []
        paths = [self._data if id == own else each.path for id, each in known.items() if each.path]
        return sorted(paths, key=lambda path: (path != self._data, path))

    def _data_dir(self, paths: list[str], old: Any) -> str | list[dict[str, Any]]:
        """A disk that is not connected is assumed to be as large as the chosen one."""
        if len(paths) == 1:
            return paths[0]
        entries = [each for each in old if isinstance(each, dict)] if isinstance(old, list) else []
        written = {each.get("path"): each for each in entries if len(each) > 1}
        for path in set(paths) - written.keys():
            size = self._files.total_bytes(path if self._files.exists(path) else self._metadata)
            written[path] = {"path": path, "capacity": str(size)}
        return [written[path] for path in paths]

    def add_domain(self) -> None:
        """Give the card the old domain, unless it has one. This blocks. Raises OSError."""
        files, directory = self._files, self._account.directory
        if self._copy is None or files.exists(f"{directory}/{DOMAIN_FILE}"):
            return
        # The settings come last, so that an interrupted attempt is repeated.
        for name in sorted(self._copy.https, key=DOMAIN_FILE.__eq__):
            self.has_added_domain = True
            folder, _, base = f"{directory}/{name}".rpartition("/")
            make_directory_durably(files, f"{directory}/{HTTPS_DIRECTORY}")
            make_directory_durably(files, folder)
            replace_whole(files, folder, base, self._copy.https[name].encode())

    def remove_domain(self) -> None:
        """Undo `add_domain`, since the owner may choose another disk. This blocks."""
        if self.has_added_domain:
            remove_tree(self._files, f"{self._account.directory}/{HTTPS_DIRECTORY}")
            self._files.sync_directory(self._account.directory)

    async def finish(self, config: str, hostname: str) -> ContinuedNode:
        """Apply the rest, once the node runs with the text `config`. What the owner has chosen for
        the new card stays. Raises OSError."""
        if (copy := self._copy) is None:
            return ContinuedNode(has_settings=False)
        files, directory = self._files, self._account.directory
        if is_replaced := config != self._old_config:
            content = copy.config.encode()
            await asyncio.to_thread(replace_whole, files, directory, UNUSED_CONFIG_NAME, content)
        await asyncio.to_thread(self._restore_update_choice, copy.updates)
        if copy.second_factor is not None and self._account.second_factor is None:
            await self._account.restore_second_factor(copy.second_factor)
        is_unnamed = hostname == IMAGE_HOSTNAME != copy.hostname
        name = await self._restore_name(copy.hostname) if is_unnamed else ""
        return ContinuedNode(True, is_replaced, name)

    def _restore_update_choice(self, choice: list[Any]) -> None:
        files, directory = self._files, self._account.directory
        match choice:
            case [str(mode), int() | None as offset] if mode in updates.MODES:
                if not files.exists(f"{directory}/{updates.FILE}"):
                    updates.save_settings(files, directory, updates.UpdateSettings(mode, offset))

    async def _restore_name(self, name: str) -> str:
        """Return the name if the machine has taken it, or else ""."""
        if not await asyncio.to_thread(self._files.exists, IMAGE_STATE):
            return ""
        try:
            await self._privileged.call("set_hostname", name=name)
        except Refused as refused:
            log.warning("The box can't take its old name %s: %s", name, refused.message)
            return ""
        return name

    async def restart_box(self) -> None:
        """Restart shortly, because running services keep the earlier name."""
        await asyncio.sleep(RESTART_SECONDS)
        try:
            await self._privileged.call("restart_box")
        except Refused as refused:
            log.warning("The box's old name applies from its next restart: %s", refused.message)


def _moved(text: str, metadata: str) -> str:
    """Adapt the paths below the node's folder, which may be mounted elsewhere now. Raises
    ConfigError."""
    before, now = (parent_of(path) for path in (directories(text)[0], metadata))
    return text.replace(json.dumps(f"{before}/")[:-1], json.dumps(f"{now}/")[:-1])


def _with_addresses(text: str, old: Mapping[str, Any]) -> str:
    """Add the addresses that the owner can set in the console."""
    if isinstance(peers := old.get("rpc_public_addr"), str):
        text = with_setting(text, "", "rpc_public_addr", peers)
    match old:
        case {"console": {"public_url": str(url)}}:
            return with_setting(text, "console", "public_url", url)
    return text


def _remembered(files: Files, store: str) -> Mapping[bytes, KnownDirectory]:
    """Read the data directories from a stopped node's store, without changing it. Raises
    StorageFailed."""
    if not files.exists(store):
        return {}
    with stored_rows(files, store) as rows:
        return decode_remembered(rows.get(local_row(Table.NODE, f"state/{REMEMBERED}".encode())))


@contextmanager
def stored_rows(files: Files, store: str) -> Iterator[ExaminedStore]:
    """Open a metadata store for reading, without changing it. Raises StorageFailed, OSError."""
    found = recover(files, store, bytes(16), LOG_FILE_BYTES, only_reads=True)
    for sstable in found.opened.values():
        sstable.close()
    rows = ExaminedStore(files, store, SUFFIX_BYTES, found.manifest, memtable=found.memtable)
    with closing(rows):
        rows.open_sstables()
        yield rows
