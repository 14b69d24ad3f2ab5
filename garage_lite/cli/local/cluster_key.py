"""The `cluster-key` commands, which list, rotate and restore the keys of SSE-S3."""

from __future__ import annotations

import asyncio
import os
import sys

from garage_lite.cli.local.backup_location import location_of
from garage_lite.cli.local.recovery import read_phrase
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import read_file, text_of
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.core.store.keyring.key_file import decode_key_file, encode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.text.normalize import decode_text, printable
from garage_lite.core.wire.pairing.recovery_kit import KIT_CHARS_MAX, is_kit, unseal
from garage_lite.services.backup.host import Host
from garage_lite.web.admin.api import ops
lazy from garage_lite.services.backup.opening.connect import open_repository
lazy from garage_lite.services.backup.restore.saved_keys import keys_in
lazy from garage_lite.web.admin.api.cluster_keys import ClusterKeyInfo
lazy from garage_lite.web.admin.api.cluster_keys import ClusterKeys as KeyListing


async def list_keys(context: Context, api: Api) -> int:
    """Print the keys. The exit code is 1 if a key is missing or the key file can't be used."""
    found = await api.call(ops.ListClusterKeys())
    context.json.show(found)
    _print(found)
    return int(bool(found["fileError"]) or any(key["isMissing"] for key in found["keys"]))


async def rotate(context: Context, api: Api) -> None:
    found = await api.call(ops.RotateClusterKey(), named=False)
    context.json.show(found)
    print(f"New objects are encrypted with cluster key {found['keys'][0]['id']}.")
    print("Existing objects keep their key, which stays on the nodes.")
    print('If that key was exposed, follow "If it was exposed" on the manual\'s page "Encryption".')
    print("Earlier kits and backups lack the new key: run `garage-lite recovery-kit create`.")


async def import_keys(context: Context, api: Api) -> None:
    keys = await asyncio.to_thread(_read_keys, context, context.values["file"])
    text = encode_key_file(keys).decode()
    found = await api.call(ops.ImportClusterKeys({"keyFile": text}), named=False)
    imported = [key["id"] for key in found["keys"] if key["id"] in keys]
    context.json.show({**found, "imported": imported})
    for key_id in imported:
        print(f"Imported cluster key {key_id}.")
    _print(found)


async def give_up(context: Context, api: Api) -> None:
    context.require_yes(
        "Objects that were encrypted with this key stay unreadable, and the next backup"
        " replaces one that may still hold it. Pass --yes if it is lost for good."
    )
    await api.call(ops.GiveUpClusterKey({"id": context.values["id"]}), named=False)
    print("The key is no longer reported as missing. Its objects stay unreadable.")


async def _keys_in_backup(context: Context, path: str) -> ClusterKeys:
    """Return the keys of all generations. A damaged one is skipped if another has keys."""
    host = Host()
    async with open_repository(host, await location_of(context, host, path)) as repository:
        keys, damage = await keys_in(repository, path)
    if damage is not None:
        if not keys.ids():
            raise CommandFailed(f"The backup in {path} is damaged: {damage.message}.")
        print(printable(f"A generation was skipped, because {damage.message}."), file=sys.stderr)
    return keys


def _read_keys(context: Context, path: str) -> ClusterKeys:
    """Return the keys in a recovery kit, a backup folder or a key file."""
    if os.path.isdir(path):
        keys = asyncio.run(_keys_in_backup(context, path))
    else:
        content = read_file(path, 2 * KIT_CHARS_MAX + 4)  # UTF-16 needs two bytes
        if is_kit(decode_text(content, errors="replace")):
            text = text_of(path, content)
            keys = ClusterKeys(unseal(text, read_phrase(context)).cluster_keys)
        else:
            keys = decode_key_file(content, path).keys
    if not keys.ids():
        raise CommandFailed(f"{path} holds no cluster key.")
    return keys


def _print(found: KeyListing) -> None:
    keys = found["keys"]
    if keys:
        rows: list[Row] = [("ID", "Created", "State", "Nodes", "In a kit or backup")]
        for key in keys:
            saved = "yes" if key["isSaved"] else "no"
            created = format_time(key["created"])
            rows.append((key["id"], created, _state(key), str(len(key["nodes"])), saved))
        print_table(rows)
    else:
        print("There is no cluster key yet. The first encrypted upload or kit creates it.")
    print(printable(f"Key file of this node: {found['file']}"))
    if found["fileError"]:
        print(printable(found["fileError"]))
    if found["isOnDataDisk"]:
        print("It is on the same disk as the data, so whoever has that disk can decrypt objects.")
    if any(key["isOnlyCopy"] for key in keys):
        print("A key exists only on this node: run `garage-lite recovery-kit create`.")
    if any(key["isMissing"] for key in keys):
        print("A key is missing: start a node with it, or run `garage-lite cluster-key import`.")


def _state(key: ClusterKeyInfo) -> str:
    if key["isMissing"]:
        return "missing"
    if key["isCurrent"] and key["nodes"]:
        return "current"
    return "older objects" if key["isUsed"] else "unused"
