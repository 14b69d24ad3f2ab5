"""What a restore of files from a backup is asked to do."""

from __future__ import annotations

from typing import NamedTuple

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.records import stored
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.readers import protects_a_part
from garage_lite.core.text.message import coded


@stored(as_array=False)
class FileRequest(NamedTuple):
    destination: str
    to_ms: int | None
    bucket: str
    """The bucket's name or id in the backup."""
    prefix: str
    is_one_key: bool
    overwrite: bool
    history: bool = False
    keeps_replaced: bool = False
    new_folder: str | None = None
    """`RestoreFromBackupRequest` explains these three."""
    author: str | None = None
    includes_suspect: bool = False
    """See `RestorePoint`."""
    utc_offset_ms: int = 0

    @property
    def takes_changed(self) -> bool:
        return bool(self.overwrite or self.keeps_replaced or self.new_folder)

    @property
    def folder(self) -> str:
        return self.prefix[: self.prefix.rfind("/") + 1]

    def in_new_folder(self, key: bytes) -> bytes:
        """Raises InvalidArgument."""
        new = f"{self.folder}{self.new_folder}/".encode() + key.removeprefix(self.folder.encode())
        if len(new) > KEY_BYTES_MAX:
            raise InvalidArgument(coded("restore.long", "Its name would be too long there."))
        return new

    def _suits_undo(self, target: Bucket) -> bool:
        is_own_bucket = self.bucket == target.id.hex()
        return is_own_bucket and self.history and self.keeps_replaced and not self.is_one_key

    def check(self, catalog: CatalogCache, target: Bucket) -> None:
        """Raise InvalidArgument unless the options suit each other and the bucket."""
        name = self.new_folder
        if self.overwrite + self.keeps_replaced + (name is not None) > 1:
            problem = coded(
                "restore.modes", "Give only one of overwrite, keepReplaced and newFolder."
            )
        elif self.author is not None and not self._suits_undo(target):
            problem = coded(
                "restore.undo_options",
                "An Undo needs history and keepReplaced, no key, and the ID of the receiving bucket"
                " as its source.",
            )
        elif self.keeps_replaced and target.versioning.value != Versioning.ENABLED:
            problem = coded("restore.no_versions", "The bucket would not keep what is replaced.")
        elif name is not None and ("/" in name or not name.strip(". ")):
            problem = coded("restore.folder", "The new folder needs a name without a slash.")
        elif name is not None and protects_a_part(catalog, target, self.folder):
            problem = coded(
                "restore.protected",
                "A policy protects some of these files by their names, and would not do so in a new"
                " folder. Restore into a new bucket, or turn the bin on first.",
            )
        else:
            return
        raise InvalidArgument(problem)
