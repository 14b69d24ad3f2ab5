"""Fixtures of the backup tests."""

import pytest

from tests.services.backup.machine import Machine


@pytest.fixture
def machine(tmp_path):
    with Machine(tmp_path) as machine:
        machine.set_up()
        yield machine
