"""File operations of an update: download, promotion to the program's path, and cleanup.

Every step leaves a complete program at the program's path, wherever it is interrupted.
"""

from __future__ import annotations

import errno
import hashlib
from collections.abc import Callable
from typing import Final

from garage_lite.core.disk.fs.atomic import NO_LINK_ERRNOS, copy_file, read_whole, replace_whole
from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.text.message import said
from garage_lite.updates.plan import RECORD_BYTES, UpdateRecord, decode, encode
lazy from garage_lite.updates.manifest import Artifact

SPARE_BYTES: Final = 16 * MIB
"""Space that must remain free after the new program is written."""
_NO_SPACE: Final = frozenset({errno.ENOSPC, errno.EDQUOT})


class Installation:
    """The files of an installed single-file program: the program, its versions and the update
    record."""

    def __init__(
        self, files: Files, program: str, make_executable: Callable[[str], None] = lambda _: None
    ) -> None:
        """`program` is the program's path. `make_executable` lets every user who may run the
        program run the given file."""
        self.files, self.program, self._make_executable = files, program, make_executable
        self.directory, _, self.name = program.rpartition("/")
        self.old = f"{program}.old"
        self.record_path = f"{program}.update-state"

    def path(self, version: str) -> str:
        return f"{self.program}.update-{version}"

    # --- the update record

    def record(self) -> UpdateRecord | None:
        """Return the record of the latest update, if any. Raises OSError."""
        return decode(read_whole(self.files, self.record_path, RECORD_BYTES) or b"")

    def create_record(self, record: UpdateRecord) -> None:
        """Create the update record, which makes the update visible to later starts. Raises
        OSError."""
        name = self.record_path.rpartition("/")[2]
        replace_whole(self.files, self.directory, name, encode(record))

    def write_record(self, record: UpdateRecord) -> None:
        """Overwrite the update record in place. It is durable on return. Raises OSError."""
        file = self.files.open(self.record_path, OpenMode.UPDATE)
        try:
            file.write_at(0, [encode(record)])
            file.sync()
        finally:
            file.close()

    # --- promotion and cleanup

    def promote(self, version: str) -> None:
        """Move a working version to the program's path and keep the previous program as a backup.

        It is safe to repeat this after an interruption. Raises OSError.
        """
        self._link(self.program, self.old)
        self.files.sync_directory(self.directory)
        self._link(self.path(version), self.program)
        self.files.sync_directory(self.directory)
        self.clear(in_use=self.path(version))

    def clear(self, in_use: str = "") -> None:
        """Remove the update record and leftover versions. Raises OSError.

        `in_use` is the file that a node is running from. It is kept because the node still reads
        it.
        """
        if self.files.exists(self.record_path):
            self.files.remove(self.record_path)
        for path in self._versions():
            if path != in_use:
                self.files.remove(path)
        self.files.sync_directory(self.directory)

    def _link(self, source: str, target: str) -> None:
        """Hard-link or else copy `source` to `target`, replacing `target` if it exists."""
        temporary = f"{target}.part"
        if self.files.exists(temporary):
            self.files.remove(temporary)
        try:
            self.files.link(source, temporary)
        except OSError as error:
            if error.errno not in NO_LINK_ERRNOS:
                raise
            copy_file(self.files, source, temporary)
            self._make_executable(temporary)
        self.files.rename(temporary, target)
        # rename(2) keeps both names if they already refer to the same file
        if self.files.exists(temporary):
            self.files.remove(temporary)

    def _versions(self) -> list[str]:
        """Return the paths of all version files, complete or partial."""
        names = self.files.names(self.directory)
        return [f"{self.directory}/{n}" for n in names if n.startswith(f"{self.name}.update-")]

    # --- download

    def start_download(self, product: Artifact, version: str, in_use: str = "") -> UpdateDownload:
        """Remove leftovers and start downloading a new version. See `clear` for `in_use`.

        Raises UpdateRefused or OSError.
        """
        self.clear(in_use)
        return UpdateDownload(self.files, product, self.path(version), self._make_executable)


class UpdateDownload:
    """A file being received. It gets its final name only once it is verified and durable."""

    def __init__(
        self,
        files: Files,
        product: Artifact,
        target: str,
        make_executable: Callable[[str], None] = lambda _: None,
    ) -> None:
        """Start a download to `target`. Raises UpdateRefused if there is not enough space, or
        OSError."""
        self._files, self._product, self._target = files, product, target
        self._directory = target.rpartition("/")[0]
        self._make_executable = make_executable
        self._part = f"{target}.part"
        free, needed = files.free_bytes(self._directory), product.size + SPARE_BYTES
        if free < needed:
            raise UpdateRefused(
                said(
                    t"The update needs {-(-needed // MIB)} MiB in {self._directory}, but only"
                    t" {free // MIB} MiB is free"
                )
            )
        if files.exists(self._part):  # left by a power failure during an earlier download
            files.remove(self._part)
        self._file = files.open(self._part, OpenMode.CREATE)
        self._written = 0
        self._hash = hashlib.sha256()

    def write(self, data: bytes) -> None:
        """Append data to the file. Raises UpdateRefused or OSError."""
        if self._written + len(data) > self._product.size:
            raise UpdateRefused(said(t"{self._product.name} is larger than its signed size"))
        try:
            self._file.write_at(self._written, [data])
        except OSError as error:
            if error.errno in _NO_SPACE:
                raise UpdateRefused(
                    said(t"The disk with {self._directory} is full; nothing was changed")
                ) from error
            raise
        self._written += len(data)
        self._hash.update(data)

    def finish(self) -> str:
        """Verify the complete file, move it into place and return its path. Raises UpdateRefused or
        OSError."""
        product, files = self._product, self._files
        if self._written < product.size:
            raise UpdateRefused(
                said(
                    t"{product.name} is incomplete: {self._written:,} of {product.size:,} bytes"
                    t" were received. Download it again"
                )
            )
        if self._hash.hexdigest() != product.sha256:
            raise UpdateRefused(
                said(t"{product.name} does not match its signature: it was modified or damaged")
            )
        self._make_executable(self._part)
        self._file.sync()
        files.rename(self._part, self._target)
        files.sync_directory(self._directory)
        return self._target

    def close(self) -> None:
        """Close the file and remove it unless `finish` succeeded. Always call this. Raises
        OSError."""
        self._file.close()
        if self._files.exists(self._part):
            self._files.remove(self._part)
