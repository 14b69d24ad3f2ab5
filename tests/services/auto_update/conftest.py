"""A node with automatic updates turned on, and a server that offers it a release."""

import pytest
from nacl.signing import SigningKey

from garage_lite.services.auto_update import updater
from garage_lite.updates import key, package
from garage_lite.updates.program import InstallKind
from tests.services.auto_update.box import Box
from tests.updates.programs import KEY
from tests.updates.releases import serving_releases


@pytest.fixture
async def box(tmp_path, monkeypatch):
    with serving_releases() as releases:
        monkeypatch.setattr(key, "PUBLIC_KEY", bytes(SigningKey(b"l" * 32).verify_key).hex())
        monkeypatch.setattr(key, "SECOND_KEY", bytes(KEY.verify_key).hex())
        monkeypatch.setattr(key, "RELEASE_URL", releases.url)
        monkeypatch.setattr(package, "STATE_DIRECTORY", str(tmp_path))
        monkeypatch.setattr(updater, "installed_as", lambda: InstallKind.FOLDER)
        found = Box(tmp_path, releases)
        await found.restart()
        await found.service.change("install", 0)
        found.publish("99.0")
        yield found
