"""An appliance that supports logging in to its console."""

from __future__ import annotations

from tests.e2e.appliance import Appliance
from tests.e2e.conftest import ConsoleNode


class ConsoleAppliance(Appliance, ConsoleNode):
    """An appliance that supports logging in to its console."""
