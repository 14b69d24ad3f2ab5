"""The entry points of the mirror operations. A node without mirrors loads nothing beyond them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.admin.protocol.fields import AdminFields

if TYPE_CHECKING:
    from garage_lite.web.admin.mirrors.handlers import Handlers


async def _handlers(context: AdminContext) -> Handlers:
    if context.mirrors is None:
        raise AdminError("NotImplemented", "Mirrors are not available on this node.")
    mirrors = await context.mirrors.get()
    from garage_lite.web.admin.mirrors.handlers import Handlers

    return Handlers(context, mirrors)


async def list_mirrors(context: AdminContext, fields: AdminFields) -> Any:
    fields.end()
    if context.mirrors is None or await context.mirrors.existing() is None:
        return {"mirrors": [], "damaged": []}
    return (await _handlers(context)).list_all()


async def create_mirror(context: AdminContext, fields: AdminFields) -> Any:
    return await (await _handlers(context)).create(fields)


async def update_mirror(context: AdminContext, fields: AdminFields) -> Any:
    return await (await _handlers(context)).update(fields)


async def start_mirror(context: AdminContext, fields: AdminFields) -> Any:
    return (await _handlers(context)).start(fields)


async def delete_mirror(context: AdminContext, fields: AdminFields) -> Any:
    return await (await _handlers(context)).delete(fields)
