"""Fixtures of the backup tests."""

import pytest

from tests.services.backup.machine import Machine


@pytest.fixture
def machine(tmp_path):
    machine = Machine(tmp_path)
    try:
        machine.set_up()
        yield machine
    finally:
        machine.kill()
