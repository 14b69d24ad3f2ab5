"""Operations on this node's HTTPS settings. None of them returns a DNS credential or a key."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.web.admin.protocol.context import AdminContext, ServiceKey
from garage_lite.web.admin.protocol.errors import Malformed
from garage_lite.web.admin.protocol.fields import AdminFields, format_optional_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads

if TYPE_CHECKING:
    from garage_lite.services.certificates.service import HttpsService
    from garage_lite.services.certificates.settings import HttpsSettings

HTTPS: Final[ServiceKey[Lazy[HttpsService]]] = ServiceKey()
_TEXTS: Final = {
    "domain": "domain",
    "email": "email",
    "challenge": "challenge",
    "dnsProvider": "dns_provider",
    "dnsResolver": "dns_resolver",
    "directoryUrl": "directory_url",
    "caCertificate": "ca_certificate",
}
_FLAGS: Final = {
    "acceptTerms": "accept_terms",
    "dnsPropagationCheck": "dns_propagation_check",
    "publicConsole": "public_console",
}


async def load_service(context: AdminContext) -> HttpsService:
    return await asyncio.shield(context.services.require(HTTPS).get())


@reads("GetHttpsStatus")
async def get_status(context: AdminContext, fields: AdminFields) -> Any:
    fields.end()
    return await _status(context, await load_service(context))


@changes("SetHttpsSettings", password=False)
async def set_settings(context: AdminContext, fields: AdminFields) -> Any:
    """Change the given settings and keep the others. Certificates follow in the background."""
    changes: dict[str, Any] = {
        **{name: fields.text(member) for member, name in _TEXTS.items() if fields.has(member)},
        **{name: fields.flag(member) for member, name in _FLAGS.items() if fields.has(member)},
    }
    credentials = fields.raw("dnsCredentials")
    fields.end()
    if credentials is not None:
        values = AdminFields(credentials, "dnsCredentials")
        if not all(isinstance(name, str) for name in credentials):
            raise Malformed("the names in dnsCredentials must be strings")
        changes["dns_credentials"] = {name: values.text(name) for name in credentials}
    service = await load_service(context)
    # A caller that disconnects must not leave a change half done.
    await asyncio.shield(service.change(lambda old: _changed(old, changes)))
    return await _status(context, service)


def _changed(old: HttpsSettings, changes: dict[str, Any]) -> HttpsSettings:
    """Apply the changes. What was given for another provider or another CA is dropped."""
    if changes.get("challenge", old.challenge) != old.challenge:
        old = replace(old, dns_provider="", dns_resolver="", dns_propagation_check=True)
        old = replace(old, dns_credentials={})
    if changes.get("dns_provider", old.dns_provider) != old.dns_provider:
        old = replace(old, dns_credentials={})
    if changes.get("directory_url", old.directory_url) != old.directory_url:
        old = replace(old, accept_terms=False, ca_certificate="")
    return replace(old, **changes)


@changes("DeleteHttpsSettings", body=Body.NONE, password=False, refresh=False)
async def delete_settings(context: AdminContext, fields: AdminFields) -> Any:
    fields.end()
    service = await load_service(context)
    await asyncio.shield(service.remove())
    return await _status(context, service)


@changes("RenewCertificates", password=False)
async def renew(context: AdminContext, fields: AdminFields) -> Any:
    """Retry what has failed. With `force`, also replace the certificates that are not due."""
    force = fields.flag("force")
    fields.end()
    service = await load_service(context)
    await asyncio.shield(service.retry(force=force))
    return await _status(context, service)


async def _status(context: AdminContext, service: HttpsService) -> dict[str, Any]:
    from garage_lite.services.certificates.providers import PROVIDERS

    has_lego = await service.has_lego()
    settings, now_ms = service.settings, context.clock.now_ms()
    return {
        "settings": settings
        and {
            **{member: getattr(settings, name) or None for member, name in _TEXTS.items()},
            **{member: getattr(settings, name) for member, name in _FLAGS.items()},
            "routerPorts": settings.router_ports,
            "dnsCredentialNames": sorted(settings.dns_credentials),
        },
        "s3Url": service.s3_url(),
        "consoleUrl": service.console_url(),
        "websites": [
            {"bucket": alias, "host": host, "url": service.site_url(alias)}
            for alias, host in service.websites()
        ],
        "certificates": [
            {
                "name": each.name,
                "state": each.record.state(now_ms),
                "isBusy": each.is_busy,
                "expiresAt": format_optional_date(each.record.expires_ms or None),
                "nextAttemptAt": format_optional_date(each.due_ms),
                "error": each.record.error or None,
            }
            for each in service.certificates()
        ],
        "errors": service.errors(),
        "isLegoInstalled": has_lego,
        "dnsProviders": [
            {
                "code": code,
                "name": provider.title,
                "required": list(provider.required),
                "optional": list(provider.optional),
                "inDebian": provider.in_debian,
            }
            for code, provider in PROVIDERS.items()
        ],
    }
