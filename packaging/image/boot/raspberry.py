"""The boot loader of a Raspberry Pi: its firmware, which reads config.txt on a FAT partition.

`os_prefix` in that file names the folder of a boot set (see `config_txt.py`). The firmware counts
no starts. Its one safeguard is tryboot, which reads tryboot.txt instead for a single start. Only
the kernel can ask for that, and Debian's 6.12 and 7.3 cannot: they have neither the reboot mode nor
/dev/vcio. With such a kernel, config.txt names the trial, and the trial's initrd counts the start.
A kernel that fails before its initrd can write to the card is then started again and again, so a
set that lacks the drivers for that gets no trial.

The firmware's own files stay as they were flashed. bootcode.bin has a fixed name, start.elf and
fixup.dat must change together, and nothing could return from a firmware that does not start.
"""

from __future__ import annotations

import filecmp
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from image.boot import config_txt, device_trees, drivers, files, identity, sets
from image.boot.config_txt import GOOD_OPTIONS, TRIAL_OPTIONS
from image.boot.drivers import PI_5_D0_OVERLAY
from image.boot.loader import SET_OPTION, Selection, options, owners_options

CARD: Final = "boot/firmware"
DEBIAN_SETTINGS: Final = "etc/default/raspi-firmware"
DEBIAN_FIRMWARE: Final = "usr/lib/raspi-firmware"
STOP_DEBIAN_HOOK: Final = f"""
# raspi-firmware's hook reads this file before it overwrites the card's files in place.
if grep -qs '^os_prefix={config_txt.SETS}/' /{CARD}/config.txt; then exit 0; fi
""".encode()
COUNT_SCRIPT: Final = "etc/initramfs-tools/scripts/local-premount/garage-lite-boot-count"
COUNTED: Final = "run/garage-lite-boot.counted"
REBOOT_ARGUMENT: Final = "run/systemd/reboot-param"
PI_2_TREE: Final = "bcm2836-rpi-2-b.dtb"
PI_2_V1_2_TREE: Final = "bcm2837-rpi-2-b.dtb"
PI_5_TREE: Final = "bcm2712-rpi-5-b.dtb"
PI_5_D0_TREE: Final = "bcm2712-d-rpi-5-b.dtb"
_ROOT_BYTES: Final = 56
"""`root=` comes first and is padded to this, so that it can be changed in place."""
_ZSTD_MAGIC: Final = b"\x28\xb5\x2f\xfd"


def is_used(root: Path) -> bool:
    """Whether this is a Raspberry Pi whose kernels we put on the card, or may from now on."""
    settings, config = root / DEBIAN_SETTINGS, root / CARD / "config.txt"
    if not settings.exists():
        return False
    if config.exists():
        return config_txt.may_manage(config_txt.decode(config.read_bytes()))
    return STOP_DEBIAN_HOOK in settings.read_bytes()  # The card is not mounted.


def command_line(owners: bytes, name: str, root_option: str, *, is_trial: bool) -> bytes:
    """Our options, then those of the owner's cmdline.txt. The root is read-only for its check."""
    root, _, ours = options(name, root_option, is_trial=is_trial).partition(" ")
    words = [*ours.split(), "ro", "rootwait", "net.ifnames=0"]
    given = owners_options(owners)
    words += [word for word in given if not re.match(r"root=|r[ow]$|garage_lite\.", word)]
    return f"{root:<{_ROOT_BYTES}} {' '.join(words)}\n".encode()


def trees(folder: Path, *, is_d0: bool) -> dict[str, Path | bytes]:
    """A kernel's device trees in `folder`, by the names under which the firmware looks for them."""
    paths = sorted([*folder.glob("bcm*-rpi-*.dtb"), *folder.glob("broadcom/bcm*-rpi-*.dtb")])
    if not paths:
        raise OSError(f"there are no device trees in {folder}")
    named = {path.name: path for path in paths}
    if PI_2_TREE in named:
        # Revision 1.2 has the processor of a Pi 3. Older kernels have one tree for both revisions.
        named.setdefault(PI_2_V1_2_TREE, named[PI_2_TREE])
    found: dict[str, Path | bytes] = {**named}
    for name, path in named.items():
        # The firmware ignores a folder without the board's tree, and may test for its own name.
        found[name.replace("bcm2836", "bcm2709").replace("bcm2837", "bcm2710")] = path
    if PI_5_D0_TREE in named and PI_5_TREE in named:
        # The firmware loads one tree for both revisions, and adds this overlay on a D0.
        try:
            base, d0 = (
                device_trees.parse(named[n].read_bytes()) for n in (PI_5_TREE, PI_5_D0_TREE)
            )
        except ValueError as error:
            raise OSError(f"{error} in {folder}") from error
        if (overlay := device_trees.overlay(base, d0)) is not None:
            found[PI_5_D0_OVERLAY] = device_trees.pack(overlay)
            found["overlays/README"] = b"Without this file, the firmware ignores this folder.\n"
        elif is_d0:
            found[PI_5_TREE] = named[PI_5_D0_TREE]
    return found


def usable_root(initrd: Path, root_option: str) -> str:
    """The first initrd of images up to 0.2.0 knows only labels. Those images keep their label."""
    with initrd.open("rb") as file:
        if file.read(len(_ZSTD_MAGIC)) != _ZSTD_MAGIC:
            return root_option
    command = ["zstd", "--decompress", "--stdout", str(initrd)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        start = process.stdout.read(4096) if process.stdout else b""
    is_old = b'until disk=$(findfs "$root") && mount' in start
    return f"LABEL={identity.OLD_LABEL}" if is_old else root_option


class Raspberry:
    """See `loader.Loader`."""

    def __init__(self, root: Path) -> None:
        self.root, self.card = root, root / CARD
        self.folder, self.config = self.card / config_txt.SETS, self.card / "config.txt"

    def has_tryboot(self) -> bool:
        lists = self.root.glob("sys/class/reboot-mode/*/reboot_modes")
        return any("tryboot" in path.read_text().split() for path in lists)

    def _text(self) -> str:
        return config_txt.decode(self.config.read_bytes())

    def files(self, version: str, name: str, root_option: str) -> Mapping[str, Path | bytes]:
        if not self.config.exists():
            raise OSError(f"/{CARD} is not mounted")
        owners = self.card / "cmdline.txt"
        given = owners.read_bytes() if owners.exists() else b""
        return {
            **{each: self.root / f"boot/{each}-{version}" for each in ("vmlinuz", "initrd.img")},
            **trees(self.root / f"usr/lib/linux-image-{version}", is_d0=drivers.is_d0(self.root)),
            GOOD_OPTIONS: command_line(given, name, root_option, is_trial=False),
            TRIAL_OPTIONS: command_line(given, name, root_option, is_trial=True),
        }

    def lacks(self, version: str, good: str) -> list[str]:
        running = drivers.running_boards(self.root)
        boards = [board for board in running if (self.folder / good / board.tree).exists()]
        modules = self.root / sets.MODULES / version
        initrd = self.root / f"boot/initrd.img-{version}"
        # With new options, the set has an initrd that has started, even if it is an older image's.
        if not boards or filecmp.cmp(initrd, self.folder / good / "initrd.img", shallow=False):
            return []
        try:
            found = drivers.lacks(boards, self.files(version, "", ""), modules, initrd)
            return list(dict.fromkeys(what for _, what in found))
        except ValueError as error:
            raise OSError(str(error)) from error

    def flush(self) -> None:
        files.run("sync", "--file-system", self.card)

    def read(self) -> Selection | None:
        if not self.config.exists():
            return None
        return config_txt.selection(self._text(), has_tryboot=self.has_tryboot())

    def write(self, selection: Selection, root_option: str) -> None:
        settings = (self.root / DEBIAN_SETTINGS).read_bytes()
        if STOP_DEBIAN_HOOK not in settings:
            files.replace(self.root / DEBIAN_SETTINGS, settings + STOP_DEBIAN_HOOK)
        for name in filter(None, (selection.good, selection.trial)):
            self._give_root(self.folder / name, root_option)
        steps = config_txt.steps(self._text(), selection, has_tryboot=self.has_tryboot())
        for offset, text in steps:
            files.overwrite(self.config, offset, text.encode())
        self._remove_debians_files()

    def _give_root(self, folder: Path, root_option: str) -> None:
        for path in filter(Path.exists, (folder / GOOD_OPTIONS, folder / TRIAL_OPTIONS)):
            present = path.read_bytes()[:_ROOT_BYTES]
            # An owner who has edited the file by hand has moved what follows the root.
            if re.fullmatch(rb"root=\S* +", present) and present != _root_field(root_option):
                wanted = _root_field(usable_root(folder / "initrd.img", root_option))
                if present != wanted:
                    files.overwrite(path, 0, wanted)

    def _remove_debians_files(self) -> None:
        """Free the room of raspi-firmware's kernels, and leave it no firmware to copy.

        A setting of dpkg keeps later versions of that package from bringing the firmware back.
        """
        text = re.sub(r"(?m)^#.*", "", self._text())
        for path in (*self.card.glob("vmlinuz-*"), *self.card.glob("initrd.img-*")):
            if path.name not in text:
                path.unlink()
        for ending in ("bin", "dat", "elf"):
            for path in (self.root / DEBIAN_FIRMWARE).glob(f"*.{ending}"):
                path.unlink()

    def prepare(self, disk: Path) -> None:
        """Count this start if its initrd was made before the script that does so was installed."""
        started = re.search(rf"{SET_OPTION}=(\w+)", (self.root / "proc/cmdline").read_text())
        if started and not (self.root / COUNTED).exists():
            (self.root / COUNTED).touch()
            files.run("sh", self.root / COUNT_SCRIPT, self.card, started[1])

    def before_restart(self) -> None:
        selection = self.read()
        if not (selection and selection.tries and self.has_tryboot()):
            return
        if "reboot.target" not in files.run("systemctl", "list-jobs"):
            return  # The firmware forgets the request without power.
        counted = selection._replace(tries=selection.tries - 1)
        self.write(counted, identity.root_option(self.root))
        text = config_txt.for_tryboot(self._text(), counted)
        (self.card / "tryboot.txt").write_bytes(text.encode("latin-1"))
        self.flush()
        (self.root / REBOOT_ARGUMENT).write_text("tryboot")


def _root_field(root_option: str) -> bytes:
    return f"root={root_option}".ljust(_ROOT_BYTES).encode()
