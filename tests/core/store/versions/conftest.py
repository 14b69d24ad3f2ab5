"""A fixture that provides a bucket with enabled versioning on a single node."""

import pytest

from garage_lite.core.model.buckets import Versioning
from tests.core.store.versions.histories import Histories


@pytest.fixture
def files(w):
    w.versioning(Versioning.ENABLED)
    return Histories(w.storage, w.bucket)
