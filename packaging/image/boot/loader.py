"""What the common part needs from the boot loader of a platform."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple, Protocol

SET_OPTION: Final = "garage_lite.set"
TRIAL_OPTION: Final = "garage_lite.trial"
TRIES: Final = 2
"""Trial starts of a new set. With two, one power cut does not count against it."""


class Selection(NamedTuple):
    """What the loader starts. A set's name is eight hexadecimal digits."""

    good: str
    trial: str | None = None
    tries: int = 0
    """Trial starts that are left. The loader takes one off before each, so that a start that
    panics is counted. At 0 it starts the good set."""


class Loader(Protocol):
    """Every method may be interrupted by a power cut, and raises OSError if it cannot do its work.

    `root_option` is the value of the kernel's `root=`: `LABEL=...` until the box has given its disk
    an identity, and `PARTUUID=...` from then on.
    """

    @property
    def folder(self) -> Path:
        """Holds a folder for each set. The common part makes and removes these."""

    def files(self, version: str, name: str, root_option: str) -> Mapping[str, Path | bytes]:
        """The content of a set for this kernel, by path within the set's folder.

        The set's name is a digest of the result for an empty `name` and `root_option`.
        """

    def lacks(self, version: str, good: str) -> list[str]:
        """What a set of this kernel would lack to reach the root of the machine that the set `good`
        starts. Only a loader that cannot always return from a trial checks that."""

    def flush(self) -> None:
        """Make all that was written in `folder` durable, and readable for the loader."""

    def read(self) -> Selection | None:
        """The current selection, or None if the loader does not start sets yet."""

    def write(self, selection: Selection, root_option: str) -> None:
        """Switch durably to these complete sets, and give them this root.

        This is called at every start and after every run of dpkg, so it must write nothing if
        nothing differs.
        """

    def prepare(self, disk: Path) -> None:
        """Bring the loader itself on the system disk, such as /dev/sda, up to date.

        This is called after `write`, and only on a running box.
        """

    def before_restart(self) -> None:
        """The system is shutting down. Ask the firmware for a trial start, if it needs that."""


def options(name: str, root_option: str, *, is_trial: bool) -> str:
    """The kernel options that every platform must pass.

    With `panic`, the initramfs also restarts instead of opening a shell. With the trial option, it
    restarts the box unless the start is confirmed in time.
    """
    trial = f" {TRIAL_OPTION}" if is_trial else ""
    return f"root={root_option} panic=10 fsck.repair=yes {SET_OPTION}={name}{trial}"


def owners_options(content: bytes) -> list[str]:
    """The kernel options in a file that the owner has written, without comments.

    A value with spaces comes in double quotes, as the kernel wants it. Other quotes are dropped.
    """
    text = content.decode(json.detect_encoding(content), errors="replace").replace("\0", " ")
    words = re.findall(r"""#.*|(?:"[^"\r\n]*"|'[^'\r\n]*'|\S)+""", text)
    bare = (re.sub(r"['\"]", "", word) for word in words if not word.startswith("#"))
    return [re.sub(r"=(.*\s.*)", r'="\1"', word) for word in bare if word]
