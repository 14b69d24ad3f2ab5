"""The files of an update: taken in, given the program's name, cleared away.

Every step leaves a whole program at the program's name, whatever the next start finds.
"""

from __future__ import annotations

import errno
import hashlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode
from garage_lite.updates.plan import RECORD_BYTES, Record, decode, encode

if TYPE_CHECKING:
    from garage_lite.updates.manifest import Product  # a launcher checks no signature

SPARE_BYTES: Final = 16 * MIB
"""Left free beside the new program."""
_NO_SPACE: Final = frozenset({errno.ENOSPC, errno.EDQUOT})


class Place:
    """Where a one-file program lies."""

    def __init__(
        self, files: Files, program: str, make_executable: Callable[[str], None] = lambda _: None
    ) -> None:
        """`program`: its path. `make_executable`: lets run a file whoever may run the program."""
        self.files, self.program, self._make_executable = files, program, make_executable
        self.directory, _, self.name = program.rpartition("/")
        self.record_path = f"{program}.update"
        self.old = f"{program}.old"

    def path(self, version: str) -> str:
        return f"{self.program}.update-{version}"

    # --- what is known of the newest update

    def record(self) -> Record | None:
        """Raises OSError."""
        return decode(read_whole(self.files, self.record_path, RECORD_BYTES) or b"")

    def begin(self, record: Record) -> None:
        """From now on starts know of it. Raises OSError."""
        replace_whole(self.files, self.directory, f"{self.name}.update", encode(record))

    def note(self, record: Record) -> None:
        """Durable on return. Raises OSError."""
        file = self.files.open(self.record_path, OpenMode.UPDATE)
        try:
            file.write_at(0, [encode(record)])
            file.sync()
        finally:
            file.close()

    # --- the end of it

    def finish(self, version: str) -> None:
        """Give a version that works the program's name, and keep the one that had it. What was
        interrupted may be done again. Raises OSError."""
        self._link(self.program, self.old)
        self.files.sync_directory(self.directory)
        self._link(self.path(version), self.program)
        self.files.sync_directory(self.directory)
        self.clear(in_use=self.path(version))

    def clear(self, in_use: str = "") -> None:
        """Remove the record and what else is left over. `in_use`: the file that a node runs from,
        which goes on reading it. Raises OSError."""
        if self.files.exists(self.record_path):
            self.files.remove(self.record_path)
        for path in self._versions():
            if path != in_use:
                self.files.remove(path)
        self.files.sync_directory(self.directory)

    def _link(self, source: str, target: str) -> None:
        """Let a second name, which may be taken, mean the same file."""
        beside = f"{target}.part"
        if self.files.exists(beside):
            self.files.remove(beside)
        self.files.link(source, beside)
        self.files.rename(beside, target)
        if self.files.exists(beside):  # rename(2) leaves both where they were one file before
            self.files.remove(beside)

    def _versions(self) -> list[str]:
        """Files of versions, whole or not."""
        names = self.files.names(self.directory)
        return [f"{self.directory}/{n}" for n in names if n.startswith(f"{self.name}.update-")]

    # --- the beginning

    def take(self, product: Product, version: str, in_use: str = "") -> Taking:
        """Make room for a new version. `in_use`: as of `clear`. Raises UpdateRefused, OSError."""
        self.clear(in_use)
        return Taking(self.files, product, self.path(version), self._make_executable)


class Taking:
    """A file on its way in. It has its name only once it is the signed one, and durable."""

    def __init__(
        self,
        files: Files,
        product: Product,
        target: str,
        make_executable: Callable[[str], None] = lambda _: None,
    ) -> None:
        """To the path `target`. Raises UpdateRefused where there is no room, OSError."""
        self._files, self._product, self._target = files, product, target
        self._directory = target.rpartition("/")[0]
        self._make_executable = make_executable
        self._part = f"{target}.part"
        free, needed = files.free_bytes(self._directory), product.size + SPARE_BYTES
        if free < needed:
            raise UpdateRefused(
                f"The update needs {-(-needed // MIB)} MiB in {self._directory}, where"
                f" {free // MIB} MiB are free"
            )
        if files.exists(self._part):  # the power went while it was written
            files.remove(self._part)
        self._file = files.open(self._part, OpenMode.CREATE)
        self._written = 0
        self._hash = hashlib.sha256()

    def write(self, data: bytes) -> None:
        """The next bytes. Raises UpdateRefused, OSError."""
        if self._written + len(data) > self._product.size:
            raise UpdateRefused(f"{self._product.name} is longer than the signed one")
        try:
            self._file.write_at(self._written, [data])
        except OSError as error:
            if error.errno in _NO_SPACE:
                raise UpdateRefused(
                    f"The disk with {self._directory} is full; nothing was changed"
                ) from error
            raise
        self._written += len(data)
        self._hash.update(data)

    def end(self) -> str:
        """All has come: the path of the new version. Raises UpdateRefused, OSError."""
        product, files = self._product, self._files
        if self._written < product.size:
            raise UpdateRefused(
                f"{product.name} is cut short: {self._written:,} of {product.size:,} bytes came."
                " Download it again"
            )
        if self._hash.hexdigest() != product.sha256:
            raise UpdateRefused(f"{product.name} is not the signed one: it was changed or damaged")
        self._make_executable(self._part)
        self._file.sync()
        files.rename(self._part, self._target)
        files.sync_directory(self._directory)
        return self._target

    def close(self) -> None:
        """To be called in any case; what has not come to a good end is removed. Raises OSError."""
        self._file.close()
        if self._files.exists(self._part):
            self._files.remove(self._part)
