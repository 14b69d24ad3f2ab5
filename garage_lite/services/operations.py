"""The table of all Admin API operations, collected from the modules that declare them, and the
services that they use.

Importing these modules also declares the services' health conditions (core/health/kinds.py).
"""

from __future__ import annotations

from dataclasses import dataclass
from importlib import import_module
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.text.message import shortened
from garage_lite.services.alerts.operations import WithAlerts
from garage_lite.services.auto_update.operations import WithUpdates
from garage_lite.services.certificates.operations import WithHttps
from garage_lite.services.dynamic_dns.operations import WithDynamicDns
from garage_lite.services.friends.operations import WithFriends
from garage_lite.services.transfer.importing.operations import WithImports
from garage_lite.services.transfer.mirror.operations import WithMirrors
from garage_lite.web.admin.protocol.operation import AdminOperation

_MODULES: Final = (
    "services.alerts.operations",
    "services.auto_update.operations",
    "services.backup.api.conditions",
    "services.backup.api.file_operations",
    "services.backup.api.operations",
    "services.backup.api.space_operations",
    "services.certificates.operations",
    "services.dynamic_dns.operations",
    "services.friends.operations",
    "services.notifications.rules",
    "services.notifications.targets",
    "services.transfer.importing.operations",
    "services.transfer.mirror.operations",
    "web.admin.handlers.access_keys",
    "web.admin.handlers.accounts",
    "web.admin.handlers.addresses",
    "web.admin.handlers.blocks",
    "web.admin.handlers.bucket_access",
    "web.admin.handlers.bucket_encryption",
    "web.admin.handlers.bucket_restore",
    "web.admin.handlers.buckets",
    "web.admin.handlers.cluster",
    "web.admin.handlers.cluster_keys",
    "web.admin.handlers.disk_jobs",
    "web.admin.handlers.disks",
    "web.admin.handlers.health",
    "web.admin.handlers.health_reports",
    "web.admin.handlers.key_uses",
    "web.admin.handlers.layout",
    "web.admin.handlers.losses",
    "web.admin.handlers.mass_changes",
    "web.admin.handlers.membership",
    "web.admin.handlers.network",
    "web.admin.handlers.node",
    "web.admin.handlers.object_lock",
    "web.admin.handlers.objects",
    "web.admin.handlers.old_data",
    "web.admin.handlers.old_nodes",
    "web.admin.handlers.old_uploads",
    "web.admin.handlers.peers",
    "web.admin.handlers.placeholders",
    "web.admin.handlers.presets",
    "web.admin.handlers.recovery_kits",
    "web.admin.handlers.statistics",
    "web.admin.handlers.tokens",
    "web.admin.handlers.versioning",
    "web.admin.handlers.workers",
)

OPERATIONS: Final = {
    each.name: each
    for module in _MODULES
    for each in vars(import_module(f"garage_lite.{module}")).values()
    if isinstance(each, AdminOperation)
}


@dataclass
class AllServices(
    WithAlerts, WithDynamicDns, WithFriends, WithHttps, WithImports, WithMirrors, WithUpdates
):
    """The fields that any operation or condition asks for. server/listeners.py fills them."""


@finds(ConditionKind("service_not_started", "restart_service"))
def _not_started(context: NodeContext[AllServices], is_reported: bool) -> Details:
    """Such a service finds none of its own conditions. Mirrors and dynamic DNS report this too."""
    services = context.services
    lazy = services.auto_update, services.folder_jobs, services.friends, services.imports
    if errors := [each.error for each in lazy if each and each.error]:
        yield {"reason": shortened(errors[0], 300)}
