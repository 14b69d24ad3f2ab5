"""Fixtures of the destination tests."""

import pytest

from garage_lite.services.backup.repository import keys


@pytest.fixture(autouse=True)
def cheap_passphrases(monkeypatch):
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)
