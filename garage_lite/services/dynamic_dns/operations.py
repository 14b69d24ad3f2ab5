"""Operations on this node's dynamic DNS name. None of them returns the password or token."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from garage_lite.context.node import NodeContext
from garage_lite.context.services import NodeServices
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import available
from garage_lite.web.admin.protocol.fields import format_optional_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.services.dynamic_dns.service import DynamicDns
lazy from garage_lite.web.admin.api.dynamic_dns import DynamicDnsStatus, SetDynamicDnsRequest


@dataclass
class WithDynamicDns(NodeServices):
    """The services of a node that can keep a DNS name up to date."""

    dynamic_dns: Lazy[DynamicDns] | None = None


@reads(ops.GetDynamicDns, refresh=False)
async def get_status(context: NodeContext[WithDynamicDns], request: None) -> DynamicDnsStatus:
    return _status(
        context, await asyncio.shield(available(context.services.dynamic_dns).existing())
    )


@changes(ops.SetDynamicDns, password=False, refresh=False)
async def set_settings(
    context: NodeContext[WithDynamicDns], request: SetDynamicDnsRequest
) -> DynamicDnsStatus:
    """Change the given settings and keep the others. A check follows in the background, even after
    a fatal answer."""
    values = {
        "protocol": request.get("protocol"),
        "name": request.get("name"),
        "server": request.get("server"),
        "username": request.get("username"),
        "check_url": request.get("checkUrl"),
        "secret": request.get("secret"),
        "ipv6": request.get("ipv6"),
    }
    given = {name: value for name, value in values.items() if value is not None}
    service = await asyncio.shield(available(context.services.dynamic_dns).get())
    await asyncio.shield(service.change(given))
    return _status(context, service)


@changes(ops.DeleteDynamicDns, body=Body.NONE, password=False, refresh=False)
async def delete_settings(context: NodeContext[WithDynamicDns], request: None) -> DynamicDnsStatus:
    service = await asyncio.shield(available(context.services.dynamic_dns).existing())
    if service is not None:
        await asyncio.shield(service.change(None))
    return _status(context, service)


def _status(context: NodeContext, service: DynamicDns | None) -> DynamicDnsStatus:
    if service is None or (settings := service.settings) is None:
        return {"state": "off", "error": None if service is None else service.problem()}
    record, due_ms = service.record, service.due_ms()
    if due_ms is None:
        state = "stopped"
    elif due_ms <= context.clock.now_ms():
        state = "checking"
    else:
        state = "failing" if record.error else "current"
    return {
        "state": state,
        "error": record.error or None,
        "settings": {
            "protocol": settings.protocol or None,
            "name": settings.name or None,
            "server": settings.server or None,
            "username": settings.username or None,
            "checkUrl": settings.check_url or None,
            "ipv6": settings.ipv6,
        },
        "addresses": [each for each in (record.ipv4, record.ipv6) if each],
        "updatedAt": format_optional_date(record.updated_ms or None),
        "nextCheckAt": format_optional_date(due_ms),
    }


@finds(ConditionKind("dynamic_dns_failed", "check_dynamic_dns", "settings/network"))
def _failure(context: NodeContext[WithDynamicDns], is_reported: bool) -> Details:
    if service := context.services.dynamic_dns:
        reason = service.error if service.loaded is None else service.loaded.problem()
        if reason is not None:
            yield {"reason": reason}
