"""The owner's choice about automatic updates. Each node keeps its own, beside the console's files,
so that the wizard can store it before there is a node."""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.records import dumps, loads, pack, stored, unpack

FILE: Final = "updates.json"
MODES: Final = ("install", "notify", "off")
UTC_OFFSETS: Final = range(-12 * 60, 14 * 60 + 1)


@stored("mode utc_offset_minutes tried", as_array=False, is_checked=True)
class UpdateSettings(NamedTuple):
    mode: str = "off"
    utc_offset_minutes: int | None = None
    """Says when it is night for the owner. None stands for the machine's time zone."""
    tried: str = ""
    """The last version whose installation was begun. It is not begun again unless asked for."""


def load_settings(files: Files, directory: str) -> UpdateSettings:
    """Raises OSError, or ValueError if the file is damaged."""
    content = read_whole(files, f"{directory}/{FILE}", 4 * KIB)
    if content is None:
        return UpdateSettings()
    with suppress(ValueError):
        if (settings := unpack(UpdateSettings, loads(content))).mode in MODES:
            return settings
    raise ValueError(f"{FILE} is damaged")


def save_settings(files: Files, directory: str, settings: UpdateSettings) -> None:
    """The file is durable on return. Raises OSError."""
    replace_whole(files, directory, FILE, dumps(pack(settings)))


def change_utc_offset(files: Files, directory: str, minutes: int) -> None:
    """Store when it is night, while automatic updates are off. Raises OSError."""
    try:
        settings = load_settings(files, directory)
    except ValueError:
        settings = UpdateSettings()
    save_settings(files, directory, settings._replace(mode="off", utc_offset_minutes=minutes))
