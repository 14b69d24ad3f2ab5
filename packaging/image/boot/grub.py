"""The boot loader of a PC: GRUB, started by the BIOS or by UEFI.

grub.cfg names the sets. The trial starts that are left are in GRUB's environment block, which both
GRUB and this module overwrite in place. If GRUB cannot read or write it, it starts the good set.

GRUB does not replay ext4's journal. After fsync, a file's directory entry and inode may be only
there, so everything for GRUB is followed by a checkpoint, which writes them to their places.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import re
import struct
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from image.boot import files, pc_firmware
from image.boot.loader import TRIES, Selection, options, owners_options

CONFIGURATION: Final = "boot/grub/grub.cfg"
ENVIRONMENT: Final = "boot/grub/grubenv"
SETS: Final = "boot/garage-lite"
OPTIONS: Final = "ro quiet gpt net.ifnames=0 console=ttyS0,115200 console=tty0"
"""With `gpt`, the kernel uses the partition table's backup if a power cut has torn the table."""
OWN_OPTIONS: Final = "etc/default/garage-lite-cmdline"
"""The owner's kernel options. `#` begins a comment, and a value with spaces needs quotes."""
UNCOUNTED_OPTION: Final = "garage_lite.uncounted"
"""Names the trial that GRUB has skipped because it could not read or write the count."""
_EXT4_IOC_CHECKPOINT: Final = 0x4004662B
_ENVIRONMENT_BYTES: Final = 1024


def is_ours(root: Path) -> bool:
    """False on a Raspberry Pi, and if the owner has installed another GRUB."""
    path = root / CONFIGURATION
    return path.exists() and b'menuentry "Garage Lite" {' in path.read_bytes()


def added_options(old_configuration: str) -> str:
    """The kernel options that the owner has added to the grub.cfg of an image up to 0.2.0."""
    line = re.search(r"(?m)^\s*linux /vmlinuz (.*)$", old_configuration)
    known = ("root=LABEL=garage-root", "panic=10", *OPTIONS.split())
    return " ".join(word for word in line[1].split() if word not in known) if line else ""


def configuration(selection: Selection, root_option: str, own_options: Sequence[str] = ()) -> str:
    """The text of grub.cfg. Debian's own links are the last resort if a set cannot be read."""
    # Quoted, so that no mistake in them is an error in GRUB's script. GRUB itself puts the kernel's
    # quotes around a word with spaces.
    own = "".join(f" '{word}'" for word in own_options).replace('"', "")

    def start(kernel: str, initrd: str, name: str, *, is_trial: bool = False) -> str:
        words = f"{options(name, root_option, is_trial=is_trial)} {OPTIONS}{own} $note"
        return f"if linux {kernel} {words}; then if initrd {initrd}; then boot; fi; fi"

    def start_set(name: str, *, is_trial: bool) -> str:
        folder = f"/{SETS}/{name}"
        return start(f"{folder}/vmlinuz", f"{folder}/initrd.img", name, is_trial=is_trial)

    good = start_set(selection.good, is_trial=False)
    debians = [start(f"/vmlinuz{end}", f"/initrd.img{end}", "") for end in ("", ".old")]
    trial = (
        _counted(selection.trial, start_set(selection.trial, is_trial=True))
        if selection.trial
        else []
    )
    entries = {
        "Garage Lite": [*trial, good, *debians],
        "Garage Lite, with the last good kernel": [good],
        "Garage Lite, with the newest kernel": debians,
    }
    lines = [
        "# Written by garage-lite-boot, which undoes any change.",
        f"# Put kernel options into /{OWN_OPTIONS}.",
        f"# good={selection.good} trial={selection.trial or ''}",
        "set timeout=2",
    ]
    for title, commands in entries.items():
        lines += [f'menuentry "{title}" {{', *(f"\t{command}" for command in commands), "}"]
    return "\n".join([*lines, ""])


def _counted(trial: str, start: str) -> list[str]:
    """Commands that run `start` only after they have taken one off the trial's count.

    For GRUB, a command that it lacks has succeeded. The first condition is therefore the one that
    skips the trial: a GRUB without `[` takes it, and so does one without `load_env`.
    """
    block, variable = f"--file /{ENVIRONMENT}", _variable(trial)
    skipped = f"set note={UNCOUNTED_OPTION}={trial}"
    return [
        f"load_env {block} {variable}",
        f'if [ -z "${variable}" ]; then',
        f"\t{skipped}",
        f'elif [ "${variable}" != 0 ]; then',
        "\tset left=0",
        *(f'\tif [ "${variable}" = {n + 1} ]; then set left={n}; fi' for n in range(1, TRIES)),
        f"\tset {variable}=$left",
        f"\tif save_env {block} {variable}; then",
        f"\t\t{start}",
        "\telse",
        f"\t\t{skipped}",
        "\tfi",
        "fi",
    ]


def _variable(trial: str) -> str:
    """Each set has its own, so that no count is ever taken for another set's."""
    return f"tries_{trial}"


def environment(selection: Selection) -> bytes:
    count = f"{_variable(selection.trial)}={selection.tries}\n" if selection.trial else ""
    return f"# GRUB Environment Block\n{count}".encode().ljust(_ENVIRONMENT_BYTES, b"#")


def checkpoint(folder: Path) -> None:
    """Sync the ext4 file system of this folder, and empty its journal."""
    files.run("sync", "--file-system", folder)
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, _EXT4_IOC_CHECKPOINT, struct.pack("I", 0))
    except OSError as error:
        if error.errno != errno.ENODEV:  # There is no journal.
            raise
    finally:
        os.close(descriptor)


class Grub:
    """See `loader.Loader`."""

    def __init__(self, root: Path) -> None:
        self.root, self.folder = root, root / SETS

    def files(self, version: str, name: str, root_option: str) -> Mapping[str, Path | bytes]:
        return {each: self.root / f"boot/{each}-{version}" for each in ("vmlinuz", "initrd.img")}

    def lacks(self, version: str, good: str) -> list[str]:
        return []

    def flush(self) -> None:
        checkpoint(self.root / "boot")

    def read(self) -> Selection | None:
        text = self._content(CONFIGURATION)
        named = re.search(r"(?m)^# good=(\w{8}) trial=(\w{8})?$", text)
        if named is None:
            return None
        if named[2] is None:
            return Selection(named[1])
        count = re.search(rf"(?m)^{_variable(named[2])}=(\d)$", self._content(ENVIRONMENT))
        # Without a count, GRUB has not tried the set. The next write restores the count.
        return Selection(named[1], named[2], int(count[1]) if count else TRIES)

    def _content(self, name: str) -> str:
        path = self.root / name
        return path.read_text(errors="replace") if path.exists() else ""

    def write(self, selection: Selection, root_option: str) -> None:
        block, count = self.root / ENVIRONMENT, environment(selection)
        if not block.exists() or block.stat().st_size != len(count):
            self._replace(block, count)
        elif selection.trial and not files.holds(block, count):
            files.overwrite(block, 0, count)
        if added := added_options(self._content(CONFIGURATION)):
            files.replace(self.root / OWN_OPTIONS, f"{added}\n".encode())
        own = self.root / OWN_OPTIONS
        given = owners_options(own.read_bytes()) if own.exists() else ()
        text = configuration(selection, root_option, given)
        self._replace(self.root / CONFIGURATION, text.encode())

    def _replace(self, path: Path, content: bytes) -> None:
        """Replace a file so that GRUB reads the old or the new one, wherever the power is cut.

        A checkpoint writes the directory and the inodes in any order. So the new inode is in its
        place before the directory names it, and a second link keeps the old one until afterwards.
        """
        draft, old = (path.with_name(f"{path.name}.{end}") for end in ("new", "old"))
        if old.exists():  # An earlier run was interrupted.
            self.flush()
            old.unlink()
        if files.holds(path, content):
            return
        draft.write_bytes(content)
        if path.exists():
            os.link(path, old)
        self.flush()
        draft.replace(path)
        self.flush()
        old.unlink(missing_ok=True)

    def prepare(self, disk: Path) -> None:
        table = json.loads(files.run("sfdisk", "--json", disk))["partitiontable"]
        places = [(each["start"], each["size"]) for each in table["partitions"]]
        if len(places) < 4 or places[0] != (pc_firmware.OLD_CORE_SECTOR, 2048):
            raise OSError(f"{disk} does not have the partitions of the image")
        efi = pc_firmware.Partition(2, *places[1], table["partitions"][1]["uuid"])
        pc_firmware.replace_old_core(disk, (self.root / pc_firmware.CORE).read_bytes())
        pc_firmware.replace_old_efi_configuration(disk, efi)
        pc_firmware.add_boot_entry(self.root, efi)

    def before_restart(self) -> None:
        """GRUB needs no notice."""
