"""Fixtures of the repository's tests."""

import pytest

from tests.services.backup.repository.memory import ENCRYPTED, PLAIN, Memory


@pytest.fixture(params=[PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
def memory(request):
    return Memory(request.param)
