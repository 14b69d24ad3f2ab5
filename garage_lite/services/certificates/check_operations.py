"""Operations that test whether a domain leads to this node, and open the router's web ports."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.services.certificates.operations import load_service
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import Body, changes, reads
from garage_lite.web.i18n import translate

if TYPE_CHECKING:
    from garage_lite.services.certificates.diagnosis import Finding, Observations


@reads("CheckDomain", post=Body.WHOLE, refresh=False)
async def check_domain(context: AdminContext, fields: AdminFields) -> Any:
    """Check a domain. No setting changes."""
    from garage_lite.services.certificates.check import observe
    from garage_lite.services.certificates.diagnosis import (
        FORWARDING_HELPS,
        diagnose,
        records,
        verdict,
    )
    from garage_lite.services.certificates.settings import DNS_01, HTTP_01, parse_domain

    text, challenge = fields.text("domain"), fields.optional_text("challenge") or HTTP_01
    fields.end()
    if challenge not in (HTTP_01, DNS_01):
        raise bad_request(f"`challenge` must be {HTTP_01} or {DNS_01}")
    # The names below a domain are always served, so `*.example.org` asks for nothing more.
    scheme, separator, name = text.strip().rpartition("://")
    domain = parse_domain(scheme + separator + name.removeprefix("*."))
    service = await load_service(context)
    seen = await observe(
        service,
        LocalFiles(),
        context.storage.entropy,
        domain,
        uses_dns_challenge=challenge == DNS_01,
    )
    findings = diagnose(seen)
    return {
        "domain": domain,
        "verdict": verdict(findings).value,
        "findings": [_finding_json(finding, seen) for finding in findings],
        "records": [record._asdict() for record in records(seen)],
        "lanAddress": seen.lan_address,
        "canAskRouter": service.ports.forwarding.is_possible
        and any(finding.code in FORWARDING_HELPS for finding in findings),
    }


def _finding_json(finding: Finding, seen: Observations) -> dict[str, Any]:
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


@changes("SetRouterWebPorts", password=False, refresh=False)
async def set_router_web_ports(context: AdminContext, fields: AdminFields) -> Any:
    """Have the router forward the HTTP and HTTPS ports from now on, or no longer.

    This needs a domain, because only then is the console hidden from the internet on port 80.
    """
    is_given, is_open = fields.has("open"), fields.flag("open")
    fields.end()
    if not is_given:
        raise bad_request("the request is missing the field `open`")
    service = await load_service(context)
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
