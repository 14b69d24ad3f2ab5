"""The parts of a node that imports use."""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.disk.set_aside import SetAsideRows
from garage_lite.core.ports import Files
from garage_lite.core.store.access_keys import AccessKeys
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.privileged.client import PrivilegedClient

CREDENTIALS: Final = "credentials"
"""The name of the job file with the source's credentials. It exists while an import runs."""
NO_SERVICE: Final = PrivilegedClient("/dev/null")
"""For a node that is no appliance. It refuses every request as `absent`."""


class ImportContext(NamedTuple):
    storage: Storage
    objects: Objects
    uploads: Uploads
    access: BucketConfig
    keys: AccessKeys
    runner: WorkerRunner
    files: Files
    directory: str
    """Where the jobs are saved."""
    set_aside: SetAsideRows
    privileged: PrivilegedClient = NO_SERVICE
