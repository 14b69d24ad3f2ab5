"""A clock that a test moves, and a machine's /sys and /proc in a folder."""

import os

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.ports import Clock

MOUNTINFO = "/proc/self/mountinfo"


class HandClock(Clock):
    seconds = 0.0
    offset_s = 1_800_000_000
    """What the wall clock shows at the start."""

    def now_us(self):
        return int((self.offset_s + self.seconds) * 1e6)

    def monotonic_us(self):
        return int(self.seconds * 1e6)


class SystemFiles:
    """A `Files` whose root is a folder, with devices and mounts laid out as Linux shows them."""

    def __init__(self, root):
        self.root, self._files, self._mounts = root, LocalFiles(), {}

    def __getattr__(self, call):
        def inside(*arguments):
            moved = (f"{self.root}{each}" if isinstance(each, str) else each for each in arguments)
            return getattr(self._files, call)(*moved)

        return inside

    def device(self, path):
        major, minor = self._mounts.get(path, ["0:1"])[0].split(":")
        return os.makedev(int(major), int(minor))

    def write(self, path, text):
        self._made(path).write_text(text)

    def _made(self, path):
        (found := self.root / path.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        return found

    def add_device(self, name, parent="", below=(), number="", mapper=""):
        folder = f"/sys/block/{parent}/{name}"
        self.write(f"{folder}/uevent", f"DEVNAME={name}\n")
        for each in (*(f"slaves/{lower}" for lower in below), *["partition"] * bool(parent)):
            self.write(f"{folder}/{each}", "")
        if mapper:
            self.write(f"{folder}/dm/name", f"{mapper}\n")
        for link in (f"class/block/{name}", *[f"dev/block/{number}"] * bool(number)):
            self._made(f"/sys/{link}").symlink_to(self._made(folder))

    def mount(self, path, number, kind, source, mode="rw"):
        self._made(path).mkdir(exist_ok=True)
        self._mounts[path] = (number, f"{kind} {source} {mode}")
        self._list_mounts()

    def unmount(self, path):
        self._mounts.pop(path, None)
        self._list_mounts()

    def _list_mounts(self):
        lines = (f"1 1 {n} / {at} rw - {rest}\n" for at, (n, rest) in self._mounts.items())
        self.write(MOUNTINFO, "".join(lines))
