"""Operations on this node's domain and HTTPS. None of them returns a DNS credential or a key."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from typing import Any

from garage_lite.context.node import NodeContext
from garage_lite.context.services import NodeServices
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import available, bad_request
from garage_lite.web.admin.protocol.fields import format_optional_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
from garage_lite.web.i18n import translate
lazy from garage_lite.services.certificates.builds import DEBIAN
lazy from garage_lite.services.certificates.diagnosis import (
    FORWARDING_HELPS,
    DomainFinding,
    Observations,
    diagnose,
    records,
    verdict,
)
lazy from garage_lite.services.certificates.providers import PROVIDERS
lazy from garage_lite.services.certificates.service import HttpsService
lazy from garage_lite.services.certificates.settings import (
    DNS_01,
    HTTP_01,
    HttpsSettings,
    parse_domain,
)
lazy from garage_lite.web.admin.api import certificates as api


@dataclass
class WithHttps(NodeServices):
    """The services of a node that can have a domain."""

    https: Lazy[HttpsService] | None = None


async def answer_peer(https: Lazy[HttpsService], request: RpcRequest) -> Any:
    """Serve HTTPS_PEER (peers.py), without loading the service for it."""
    return None if https.loaded is None else await https.loaded.answer_peer(request.payload)


async def _service(context: NodeContext[WithHttps]) -> HttpsService:
    return await asyncio.shield(available(context.services.https).get())


@reads(ops.GetHttpsStatus)
async def get_status(context: NodeContext[WithHttps], request: None) -> api.HttpsStatus:
    return await _status(context, await _service(context))


@changes(ops.SetHttpsSettings, password=False)
async def set_settings(
    context: NodeContext[WithHttps], request: api.SetHttpsSettingsRequest
) -> api.HttpsStatus:
    """Change the given settings and keep the others. Certificates follow in the background."""
    values = {
        "domain": request.get("domain"),
        "email": request.get("email"),
        "challenge": request.get("challenge"),
        "dns_provider": request.get("dnsProvider"),
        "dns_resolver": request.get("dnsResolver"),
        "directory_url": request.get("directoryUrl"),
        "ca_certificate": request.get("caCertificate"),
        "accept_terms": request.get("acceptTerms"),
        "dns_propagation_check": request.get("dnsPropagationCheck"),
        "public_console": request.get("publicConsole"),
        "dns_credentials": request.get("dnsCredentials"),
    }
    changes = {name: value for name, value in values.items() if value is not None}
    service = await _service(context)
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


@changes(ops.DeleteHttpsSettings, body=Body.NONE, password=False, refresh=False)
async def delete_settings(context: NodeContext[WithHttps], request: None) -> api.HttpsStatus:
    service = await _service(context)
    await asyncio.shield(service.remove())
    return await _status(context, service)


@changes(ops.RenewCertificates, password=False)
async def renew(
    context: NodeContext[WithHttps], request: api.RenewCertificatesRequest
) -> api.HttpsStatus:
    """Retry what has failed. With `force`, also replace the certificates that are not due."""
    service = await _service(context)
    await asyncio.shield(service.retry(force=bool(request.get("force"))))
    return await _status(context, service)


def _settings_json(settings: HttpsSettings) -> api.HttpsSettings:
    return {
        "domain": settings.domain,
        "email": settings.email,
        "challenge": settings.challenge,
        "dnsProvider": settings.dns_provider or None,
        "dnsResolver": settings.dns_resolver or None,
        "directoryUrl": settings.directory_url,
        "caCertificate": settings.ca_certificate or None,
        "acceptTerms": settings.accept_terms,
        "dnsPropagationCheck": settings.dns_propagation_check,
        "publicConsole": settings.public_console,
        "routerPorts": settings.router_ports,
        "dnsCredentialNames": sorted(settings.dns_credentials),
    }


async def _status(context: NodeContext, service: HttpsService) -> api.HttpsStatus:
    has_lego = await service.has_lego()
    build = await service.lego.build() or DEBIAN
    settings, now_ms = service.settings, context.clock.now_ms()
    return {
        "settings": None if settings is None else _settings_json(settings),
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
        "isEmailRequired": build.needs_email,
        "unavailableDnsProviders": [
            provider.title for code, provider in PROVIDERS.items() if not build.supports(code)
        ],
        "dnsProviders": [
            {
                "code": code,
                "name": provider.title,
                "required": list(provider.required),
                "optional": [name for name in provider.optional if build.offers(code, name)],
                "inDebian": DEBIAN.supports(code),
            }
            for code, provider in PROVIDERS.items()
            if build.supports(code) or (settings and code == settings.dns_provider)
        ],
    }


@reads(ops.CheckDomain, post=Body.WHOLE, refresh=False)
async def check_domain(
    context: NodeContext[WithHttps], request: api.CheckDomainRequest
) -> api.CheckDomainResponse:
    """Check a domain. No setting changes."""
    text, challenge = request["domain"], request.get("challenge") or HTTP_01
    if challenge not in (HTTP_01, DNS_01):
        raise bad_request(said(t"`challenge` must be {HTTP_01} or {DNS_01}"))
    # The names below a domain are always served, so `*.example.org` asks for nothing more.
    scheme, separator, name = text.strip().rpartition("://")
    domain = parse_domain(scheme + separator + name.removeprefix("*."))
    service = await _service(context)
    if challenge == HTTP_01:
        await service.expect_forwarding()
    async with service.listening():
        seen = await service.ports.observe(domain)
    seen = replace(seen, uses_dns_challenge=challenge == DNS_01)
    service.monitor.confirm(seen)
    findings = diagnose(seen)
    return {
        "domain": domain,
        "verdict": verdict(findings).value,
        "findings": [_finding_json(finding, seen) for finding in findings],
        "records": [
            {"name": each.name, "type": each.type, "value": each.value, "optional": each.optional}
            for each in records(seen)
        ],
        "lanAddress": seen.lan_address,
        "canAskRouter": service.ports.forwarding.is_possible
        and any(finding.code in FORWARDING_HELPS for finding in findings),
    }


def _finding_json(finding: DomainFinding, seen: Observations) -> api.DomainFinding:
    message = translate(
        "en",
        f"domain.finding_{finding.code}",
        domain=seen.domain,
        address=finding.address,
        expected=finding.expected,
        ports=", ".join(map(str, finding.ports)),
        lan=seen.lan_address or translate("en", "domain.this_box"),
    )
    return {
        "code": finding.code,
        "level": finding.level.value,
        "message": message,
        "address": finding.address or None,
        "expected": finding.expected or None,
        "ports": list(finding.ports),
    }


@changes(ops.SetRouterWebPorts, password=False, refresh=False)
async def set_router_web_ports(
    context: NodeContext[WithHttps], request: api.RouterWebPorts
) -> api.RouterWebPorts:
    """Have the router forward the HTTP and HTTPS ports from now on, or no longer.

    This needs a domain, because only then is the console hidden from the internet on port 80.
    """
    is_open = request["open"]
    service = await _service(context)
    forwarding = service.ports.forwarding
    if service.settings is None:
        raise bad_request("No domain is set. Set one before the router forwards its ports.")
    if is_open:
        if not forwarding.is_possible:
            raise bad_request(
                "The ports in the section [https] differ from the public ones. Forward them in the"
                " router's own settings."
            )
        await forwarding.open()
    await asyncio.shield(service.change(lambda old: replace(old, router_ports=is_open)))
    if not is_open:
        await forwarding.close()
    return {"open": is_open}


@finds(ConditionKind("https_failed", "check_domain"))
def _failures(context: NodeContext[WithHttps], is_reported: bool) -> Details:
    if (https := context.services.https) and https.loaded:
        for certificate, reason in https.loaded.problems():
            yield {"certificate": certificate, "reason": reason}
