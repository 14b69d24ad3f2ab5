"""The `recovery-kit` commands, which save a node's identity to a small file and restore it from
there.
"""

from __future__ import annotations

import asyncio
import getpass
import os
import sys
from pathlib import Path
from typing import Final

from garage_lite.appliance.restore import restore_node
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.wire.pairing.recovery_kit import KIT_CHARS_MAX, unseal

PHRASE_VARIABLE: Final = "GARAGE_LITE_RECOVERY_PHRASE"


async def create(context: Context, api: Api) -> None:
    """Write the kit to a file that only its owner can read, and print the phrase. It is shown only
    once."""
    made = await api.call("CreateRecoveryKit")
    path = await asyncio.to_thread(
        _write, context.values["output"] or made["fileName"], made["kit"]
    )
    print(f"The recovery kit is in {path}. These words open it:")
    print(f"\n    {made['phrase']}\n")
    print("Write them down; they are kept nowhere. Keep them and the file in different places.")


def _write(name: str, text: str) -> Path:
    path = Path(name)
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
    except OSError as error:
        raise CommandFailed(f"Can't write {path}: {error.strerror}") from error
    return path


def restore(context: Context) -> None:
    """Restore a node from its kit. The phrase comes from GARAGE_LITE_RECOVERY_PHRASE or the
    terminal."""
    path = Path(context.values["file"])
    try:
        with path.open(encoding="utf-8") as file:
            text = file.read(KIT_CHARS_MAX + 1)
    except (OSError, UnicodeDecodeError) as error:
        raise CommandFailed(f"Can't read {path}: {error}") from error
    phrase = context.environ.get(PHRASE_VARIABLE)
    if phrase is None:
        if not sys.stdin.isatty():
            raise CommandFailed(f"Set {PHRASE_VARIABLE} to the kit's six words.")
        phrase = getpass.getpass("The six words: ")
    kit = unseal(text, phrase)
    config = context.config
    with locked(config.metadata_dir):
        restored = restore_node(config, kit, LocalFiles())
    print(f"This is node {restored.node[:16]} ({kit.hostname}) again. Start it now.")
    for directory in restored.adopted:
        print(f"It keeps the blocks in {directory}.")
    if kit.peers:
        print("It gets its rows from the other nodes. If its blocks are lost, run afterwards:")
        print("\n    garage-lite repair --yes blocks\n")
    else:
        print("No other node was known: what only this node had does not come back by this.")
