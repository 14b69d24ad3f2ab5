"""Installs an image's units, scripts and settings from the Debian package. Runs on the box.

The package keeps them in `tree/` beside this file, where they have no effect. Its postinst runs
this only on a flashed system. They are copied, not linked, so that the box keeps its network if the
package is removed.

A file below /etc is only replaced or removed if some version installed exactly that content, so the
owner's changes stay. An interrupted run can be repeated, also by another version. This imports
only the standard library.
"""

from __future__ import annotations

import hashlib
import os
import re
from pathlib import Path
from typing import Final

HOME: Final = "usr/share/garage-lite/image"
RECORD: Final = "var/lib/garage-lite-image/installed"
"""A line with the digest and the path of everything that any version has installed."""
BOOT_RECORD: Final = "var/lib/garage-lite-image/installed-boot"
"""Images up to 0.6.0 have the lines of their boot files here. They are moved to RECORD."""
BOOT: Final = "garage-lite-boot"
"""The program that maintains the boot loader."""
FIRST_RECORD: Final = "installed-by-0.1.0"
"""The record of the images that kept none."""
_UNITS: Final = "etc/systemd/system"
_LINKS: Final = {
    "etc/systemd/system-generators/systemd-ssh-generator": "/dev/null",
    "usr/local/sbin/garage-lite-settings": "../lib/garage-lite-settings/settings.py",
}

Content = bytes | str
"""A file's bytes, or a link's target."""


def activate(root: Path) -> list[str]:
    """Bring the system at `root` up to its package. Returns the files that were left as changed."""
    wanted = _wanted(root / HOME / "tree")
    known = {_line(name, content) for name, content in wanted.items()}
    for record in (root / HOME / FIRST_RECORD, root / RECORD, root / BOOT_RECORD):
        if record.exists():
            known.update(re.findall(r"(?m)^\w+ .+\n", record.read_text()))
    _replace(root / RECORD, "".join(sorted(known)).encode())
    (root / BOOT_RECORD).unlink(missing_ok=True)
    kept = []
    # Programs come before the settings and units that run them.
    for name in sorted({line.split()[1] for line in known}, key=lambda n: (n[:4] == "etc/", n)):
        present = _read(root / name)
        if present == wanted.get(name):
            continue
        if present is not None and name.startswith("etc/") and _line(name, present) not in known:
            kept.append(name)
        elif name in wanted:
            _replace(root / name, wanted[name])
        else:
            (root / name).unlink()
    return kept


def _wanted(tree: Path) -> dict[str, Content]:
    """The files of the tree, and the links that enable its units."""
    wanted: dict[str, Content] = dict(_LINKS)
    for path in filter(Path.is_file, tree.rglob("*")):
        name = str(path.relative_to(tree))
        wanted[name] = path.read_bytes()
        if path.parent == tree / _UNITS:
            for target in re.findall(r"(?m)^WantedBy=(\S+)$", path.read_text()):
                wanted[f"{_UNITS}/{target}.wants/{path.name}"] = f"/{name}"
    return wanted


def _line(name: str, content: Content) -> str:
    digest = hashlib.sha256(content.encode() if isinstance(content, str) else content)
    return f"{digest.hexdigest()} {name}\n"


def _read(path: Path) -> Content | None:
    if path.is_symlink():
        return os.readlink(path)
    return path.read_bytes() if path.exists() else None


def _replace(path: Path, content: Content) -> None:
    """Replace a file atomically and durably."""
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_name(f".{path.name}.dpkg-new")  # systemd and apt ignore such a name
    draft.unlink(missing_ok=True)
    if isinstance(content, str):
        draft.symlink_to(content)
    else:
        draft.write_bytes(content)
        draft.chmod(0o755 if content.startswith(b"#!") else 0o644)
        _sync(draft)
    draft.replace(path)
    _sync(path.parent)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


if __name__ == "__main__":
    for changed in activate(Path("/")):
        print(f"Keeping /{changed}, which differs from the one in /{HOME}/tree.")
