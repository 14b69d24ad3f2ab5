"""Operations on this node's dynamic DNS name. None of them returns the password or token."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.web.admin.protocol.context import AdminContext, ServiceKey
from garage_lite.web.admin.protocol.fields import AdminFields, format_optional_date
from garage_lite.web.admin.protocol.operation import Body, untyped_changes, untyped_reads

if TYPE_CHECKING:
    from garage_lite.services.dynamic_dns.service import DynamicDns

DYNAMIC_DNS: Final[ServiceKey[Lazy[DynamicDns]]] = ServiceKey()
_TEXTS: Final = {
    "protocol": "protocol",
    "name": "name",
    "server": "server",
    "username": "username",
    "checkUrl": "check_url",
}


@untyped_reads("GetDynamicDns", refresh=False)
async def get_status(context: AdminContext, fields: AdminFields) -> Any:
    return _status(context, await asyncio.shield(context.services.require(DYNAMIC_DNS).existing()))


@untyped_changes("SetDynamicDns", password=False, refresh=False)
async def set_settings(context: AdminContext, fields: AdminFields) -> Any:
    """Change the given settings and keep the others. A check follows in the background, even after
    a fatal answer."""
    names = {**_TEXTS, "secret": "secret"}
    given: dict[str, Any] = {names[each]: fields.text(each) for each in names if fields.has(each)}
    if fields.has("ipv6"):
        given["ipv6"] = fields.flag("ipv6")
    for each in (*names, "ipv6"):
        fields.raw(each)  # null means unchanged
    fields.end()
    service = await asyncio.shield(context.services.require(DYNAMIC_DNS).get())
    await asyncio.shield(service.change(given))
    return _status(context, service)


@untyped_changes("DeleteDynamicDns", body=Body.NONE, password=False, refresh=False)
async def delete_settings(context: AdminContext, fields: AdminFields) -> Any:
    service = await asyncio.shield(context.services.require(DYNAMIC_DNS).existing())
    if service is not None:
        await asyncio.shield(service.change(None))
    return _status(context, service)


def _status(context: AdminContext, service: DynamicDns | None) -> dict[str, Any]:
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
            **{member: getattr(settings, name) or None for member, name in _TEXTS.items()},
            "ipv6": settings.ipv6,
        },
        "addresses": [each for each in (record.ipv4, record.ipv6) if each],
        "updatedAt": format_optional_date(record.updated_ms or None),
        "nextCheckAt": format_optional_date(due_ms),
    }
