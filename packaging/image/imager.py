"""The list by which Raspberry Pi Imager offers the images, if it is told to use it."""

from __future__ import annotations

import datetime
import hashlib
import json
import lzma
import shutil
from pathlib import Path
from typing import Any, Final

import environment
from image.boards import IMAGES, PI_5, image_name

NAME: Final = "imager.json"
ICON: Final = "garage_lite/web/console/static/icon.svg"
DEVICES: Final = {
    PI_5: ("Garage Lite (Raspberry Pi 5)", "Raspberry Pi 5", ["pi5-64bit"]),
    "arm64": (
        "Garage Lite (64-bit)",
        "Raspberry Pi 3, 4, 400 and Zero 2 W",
        ["pi4-64bit", "pi3-64bit"],
    ),
    "armhf": ("Garage Lite (32-bit)", "Raspberry Pi 2 and 3", ["pi3-32bit", "pi2-32bit"]),
}
"""By image: name, description, and Imager's words for the boards."""
BOARDS: Final = {
    "Raspberry Pi 5": ("Not the Pi 500 or a Compute Module", ["pi5-64bit"]),
    "Raspberry Pi 4": ("Model B", ["pi4-64bit"]),
    "Raspberry Pi 400": ("The keyboard computer", ["pi4-64bit"]),
    "Raspberry Pi 3": ("Model B and B+", ["pi3-64bit", "pi3-32bit"]),
    "Raspberry Pi Zero 2 W": ("Some of these need a USB network adapter", ["pi3-64bit"]),
    "Raspberry Pi 2": ("Model B", ["pi2-32bit"]),
}
"""The boards on Imager 2's first page, which can't be left without choosing one: description and
tags by name."""
CHUNK_BYTES: Final = 1 << 20


def write(directory: Path, url: str, day: datetime.date) -> Path:
    """List the images for Raspberry Pis that lie in `directory`, to be downloaded from `url`."""
    url = url.rstrip("/")
    entries = [
        entry(path, url, day)
        for path in sorted(directory.glob("*.img.xz"))
        if image_name(path) in DEVICES
    ]
    if not entries:
        raise SystemExit(f"there is no image for a Raspberry Pi in {directory}")
    shutil.copy(environment.ROOT / ICON, directory)
    made = directory / NAME
    listing = {"imager": {"devices": boards(entries)}, "os_list": entries}
    made.write_text(json.dumps(listing, indent=1) + "\n")
    return made


def boards(entries: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The boards for which there is an image."""
    offered = {tag for each in entries for tag in each["devices"]}
    return [
        {
            "name": name,
            "description": description,
            "icon": entries[0]["icon"],
            "tags": tags,
            "matching_type": "exclusive",
        }
        for name, (description, tags) in BOARDS.items()
        if offered.intersection(tags)
    ]


def entry(path: Path, url: str, day: datetime.date) -> dict[str, Any]:
    """One image. Imager checks what it has written by the size and hash of the unpacked image."""
    name, description, devices = DEVICES[image_name(path)]
    unpacked, size = hashlib.sha256(), 0
    with lzma.open(path) as file:
        while chunk := file.read(CHUNK_BYTES):
            unpacked.update(chunk)
            size += len(chunk)
    return {
        "name": name,
        "description": f"S3 storage for {description}; not tested on a real board",
        "icon": f"{url}/{Path(ICON).name}",
        "url": f"{url}/{path.name}",
        "extract_size": size,
        "extract_sha256": unpacked.hexdigest(),
        "image_download_size": path.stat().st_size,
        "image_download_sha256": hashlib.sha256(path.read_bytes()).hexdigest(),
        "release_date": day.isoformat(),
        "init_format": "none",  # its own settings are in garage-lite.toml
        "devices": devices,
    }


def architecture(path: Path) -> str:
    return IMAGES[image_name(path)]
