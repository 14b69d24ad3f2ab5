"""The condition of an appliance whose disks still hold the data of an earlier node."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.context.services import ServiceKey
from garage_lite.core.health.kinds import ConditionKind, Details, finds

OLD_DATA_DATES: Final[ServiceKey[Callable[[], list[int] | None]]] = ServiceKey()
"""Returns when each earlier node's data was set aside (ms), or None before the disks have been
examined. Only an appliance has it."""


@finds(ConditionKind("old_data_kept", "delete_old_data", "settings/disks"))
def _old_data(context: NodeContext, is_reported: bool) -> Details:
    if (read_dates := context.services.find(OLD_DATA_DATES)) is None:
        return
    dates = read_dates()
    if dates:
        yield {"since": min(dates)}
    elif dates is None and is_reported:  # A restart does not end the condition.
        yield {}
