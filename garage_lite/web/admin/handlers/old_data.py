"""The condition of an appliance whose disks still hold the data of an earlier node."""

from __future__ import annotations

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind, Details, finds


@finds(ConditionKind("old_data_kept", "delete_old_data", "settings/disks"))
def _old_data(context: NodeContext, is_reported: bool) -> Details:
    if (read_dates := context.services.old_data_dates) is None:
        return
    dates = read_dates()
    if dates:
        yield {"since": min(dates)}
    elif dates is None and is_reported:  # A restart does not end the condition.
        yield {}
