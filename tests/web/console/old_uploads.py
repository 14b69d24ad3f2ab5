"""A real node that can store unfinished uploads with a date of eight days ago."""

import os

from tests.e2e.conftest import ConsoleNode
from tests.release.nodes import ROOT, program

_BACKDATING = """
import dataclasses, os
from garage_lite.core.model.uploads import Upload, UploadPart
def backdate(kind, field, encode):
    def backdated(row):
        if os.path.exists({flag!r}):
            row = dataclasses.replace(row, **{{field: getattr(row, field) - 8 * 86_400_000}})
        return encode(row)
    kind.encode = backdated
backdate(Upload, "started_ms", Upload.encode)
backdate(UploadPart, "mtime_ms", UploadPart.encode)
"""


class BackdatingNode(ConsoleNode):
    @property
    def _flag(self):
        return self.directory / "backdating"

    def _command(self):
        return [*program(ROOT, _BACKDATING.format(flag=str(self._flag))), "-c", str(self.config)]

    def leave_upload(self, s3, bucket, key, size, is_old=True):
        """Begin an upload and send one part."""
        if is_old:
            self._flag.touch()
        at = {"Bucket": bucket, "Key": key}
        upload = s3.create_multipart_upload(**at)["UploadId"]
        s3.upload_part(**at, UploadId=upload, PartNumber=1, Body=os.urandom(size))
        self._flag.unlink(missing_ok=True)
