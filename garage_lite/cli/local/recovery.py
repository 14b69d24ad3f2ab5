"""The `recovery-kit` commands, which save a node's identity to a small file and restore it from
there.
"""

from __future__ import annotations

import asyncio
import getpass
import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from garage_lite.appliance.restore import has_other_copies, restore_node
from garage_lite.cli.local.stopped_node import while_stopped
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import text_of
from garage_lite.config import Config
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.text.normalize import printable
from garage_lite.core.wire.pairing.recovery_kit import KIT_CHARS_MAX, unseal
from garage_lite.core.workers.snapshots import PRUNED_NAME_PATTERN
from garage_lite.web.admin.api import ops

PHRASE_VARIABLE: Final = "GARAGE_LITE_RECOVERY_PHRASE"


async def create(context: Context, api: Api) -> None:
    """Write the kit to a file that only its owner can read, and print the phrase. It is shown only
    once."""
    made = await api.call(ops.CreateRecoveryKit())
    path = await asyncio.to_thread(
        _write, context.values["output"] or _unused_name(made["fileName"]), made["kit"]
    )
    facts = {name: value for name, value in made.items() if name not in ("kit", "fileName")}
    context.json.show({"file": str(path), **facts})
    print(f"The recovery kit is in {path}. These words open it:")
    print(f"\n    {made['phrase']}\n")
    print(
        "Write them down; they are not stored anywhere. Keep them and the file in different places."
    )
    print(f"\n{made.get('scope', 'The kit is not a backup of your files.')}")
    if made.get("clusterKeyIds"):
        print("It also holds the cluster key, without which encrypted objects cannot be read.")
        await api.call(ops.MarkClusterKeysSaved({"ids": made["clusterKeyIds"]}))


def _unused_name(name: str) -> str:
    """Number the name if it is taken, as by an earlier kit of the same day."""
    path, number = Path(name), 1
    while os.path.lexists(path):
        number += 1
        path = Path(name).with_stem(f"{Path(name).stem}-{number}")
    return str(path)


def _write(name: str, text: str) -> Path:
    path = Path(name)
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(descriptor)
    except OSError as error:
        raise CommandFailed(f"Can't write {path}: {error.strerror}") from error
    return path


def restore(context: Context) -> None:
    """Restore a node from its kit. The phrase comes from GARAGE_LITE_RECOVERY_PHRASE or the
    terminal."""
    path = Path(context.values["file"])
    try:
        with path.open("rb") as file:
            content = file.read(2 * KIT_CHARS_MAX + 4)  # UTF-16 needs two bytes
    except OSError as error:
        raise CommandFailed(f"Can't read {path}: {error}") from error
    kit = unseal(text_of(str(path), content), read_phrase(context))
    config = context.config
    with while_stopped(config.metadata_dir):
        restored = restore_node(config, kit, LocalFiles())
    print(f"This is node {restored.node[:16]} ({printable(kit.hostname)}) again.")
    if not has_other_copies(kit):
        _print_no_data(config, restored.adopted)
        return
    for directory in restored.adopted:
        print(f"It keeps the blocks in {directory}.")
    print("Start it now. It gets its metadata and any missing blocks from the other nodes.")
    print("`garage-lite troubles` shows when it has caught up.")


def read_phrase(context: Context) -> str:
    phrase = context.environ.get(PHRASE_VARIABLE)
    if phrase is not None:
        return phrase
    if not sys.stdin.isatty():
        raise CommandFailed(f"Set {PHRASE_VARIABLE} to the kit's six words.")
    return getpass.getpass("The six words: ")


def _print_no_data(config: Config, adopted: Sequence[str]) -> None:
    print(
        "\nNo data was restored: the kit is not a backup of your files, and no other node had a"
        " copy\nof them when it was made. Started now, the node has none of its files."
    )
    for directory in adopted:
        print(
            f"\nThe blocks in {directory} cannot be read without the metadata. A node that runs"
            "\nwithout it eventually deletes them as unused, so do not start the node yet."
        )
    snapshot = _newest_snapshot(config)
    if snapshot is not None:
        target = shlex.quote(f"{config.metadata_dir}/metalog")
        print("\nTo go back to the newest metadata snapshot, run this and then start the node:")
        print(f"\n    cp -a {shlex.quote(str(snapshot))} {target}")
        print(f"    chown -R --reference={shlex.quote(config.metadata_dir)} {target}")
    print("\nTo restore a backup, use `garage-lite backup restore DIR` with empty directories.")


def _newest_snapshot(config: Config) -> Path | None:
    if config.metadata_snapshots_dir is None:
        return None
    found = Path(config.metadata_snapshots_dir).glob(f"{PRUNED_NAME_PATTERN}/manifest")
    return max((path.parent for path in found), default=None)
