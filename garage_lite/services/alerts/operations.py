"""The alert settings, the operations on them, and the sending of alerts.

The cluster setting `alerts` is {language, awaySeconds, webhook: {url, plain}, mail: {host, port,
security, user, password, sender, to}, heartbeat: {url, node}, tested: {CHANNEL: time}}. Every node
stores it, because any node may be the only one left to send an alert. A node keeps the keys that it
does not know. The password and the URLs are never returned.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol
from urllib.parse import urlsplit

from garage_lite.context.node import NodeContext
from garage_lite.context.services import NodeServices
from garage_lite.core.errors import NodeError
from garage_lite.core.health.conditions import AWAY_SECONDS
from garage_lite.core.health.events import still_open
from garage_lite.core.health.kinds import ConditionKind, Details, HealthCondition, finds
from garage_lite.core.ids import NodeId
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import coded, said, shortened
from garage_lite.services.alerts.destinations import CHANNELS, LANGUAGES, Destinations
from garage_lite.services.alerts.dispatcher import FAILURE_KINDS, Dispatcher
from garage_lite.services.alerts.webhook import SEND_SECONDS, NotSent, ping
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.handlers.event_messages import sample_message
from garage_lite.web.admin.handlers.health_probes import ALERTS, display_name
from garage_lite.web.admin.handlers.peers import cluster_name
from garage_lite.web.admin.protocol.errors import Malformed, bad_request
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.web.admin.api.alerts import (
    AlertHeartbeat,
    AlertHeartbeatRequest,
    AlertMail,
    AlertMailRequest,
    AlertSettings,
    AlertWebhookRequest,
    SendTestHeartbeatResponse,
    SentAlert,
    UpdateAlertSettingsRequest,
)

log = logging.getLogger(__name__)

HEARTBEAT_SECONDS: Final = 60
HEARTBEAT_FAILED: Final = ConditionKind("heartbeat_failed", "check_heartbeat", "settings/alerts")

RECEIVERS_MAX: Final = 10
AWAY_SECONDS_MAX: Final = 30 * 24 * 3600
_SECURITY: Final = {"tls": 465, "starttls": 587, "none": 25}
"""The security modes, each with its default port."""
_ADDRESS: Final = re.compile(r"[^\s@,;<>\"]{1,64}@[^\s@,;<>\"]{1,190}")
_HOST: Final = re.compile(r"[A-Za-z0-9.:_-]{1,253}")


class RunningAlerts(Protocol):
    """What the operations use of service.py."""

    dispatcher: Dispatcher

    def failures(self) -> list[tuple[ConditionKind, str]]:
        """Return the condition and the reason of each failing way to reach the owner."""

    def note_heartbeat(self, url: str, error: NotSent | None) -> None:
        """Tell the running heartbeat the outcome of a test of this URL."""


@dataclass
class WithAlerts(NodeServices):
    """The services of a node that sends alerts."""

    alerts: RunningAlerts | None = None


@reads(ops.GetAlertSettings, refresh=False)
async def get_alert_settings(context: NodeContext[WithAlerts], request: None) -> AlertSettings:
    return _settings_json(context)


@changes(ops.UpdateAlertSettings, password=False, refresh=False)
async def update_alert_settings(
    context: NodeContext[WithAlerts], request: UpdateAlertSettingsRequest
) -> AlertSettings:
    """Update the alert settings. Omitted fields are unchanged; {"remove": true} in place of a
    channel or the heartbeat removes it."""
    language = request.get("language")
    if language not in (None, *LANGUAGES):
        raise bad_request(f"language must be one of {', '.join(LANGUAGES)}")
    away = request.get("awaySeconds")
    if away is not None and not 1 <= away <= AWAY_SECONDS_MAX:
        raise bad_request(said(t"awaySeconds must be from 1 to {AWAY_SECONDS_MAX}"))
    stored = context.catalog.setting(ALERTS) or {}
    changes: dict[str, object] = {"language": language, "awaySeconds": away}
    if (webhook := request.get("webhook")) is not None:
        changes["webhook"] = _webhook(webhook, stored.get("webhook") or {})
    if (mail := request.get("mail")) is not None:
        changes["mail"] = _mail(mail, stored.get("mail") or {})
    if (heartbeat := request.get("heartbeat")) is not None:
        changes["heartbeat"] = _heartbeat(heartbeat, context)

    def changed(before: Any) -> Any:
        after = {**(before or {}), **{key: new for key, new in changes.items() if new is not None}}
        return {key: value for key, value in after.items() if value}

    await context.settings.change(ALERTS, changed)
    if (alerts := context.services.alerts) is not None:
        alerts.dispatcher.configure(destinations(context))
        await alerts.dispatcher.save()
    return _settings_json(context)


@changes(ops.SendTestAlert, body=Body.NONE, password=False, refresh=False)
async def send_test_alert(context: NodeContext[WithAlerts], request: None) -> list[SentAlert]:
    """Send a test alert on every configured channel, and return the result of each."""
    current, alerts = destinations(context), context.services.alerts
    name = display_name(context, context.facts.node)
    message = sample_message(current.language, current.cluster, context.facts.hostname, name)

    async def test(channel: str) -> SentAlert:
        failure = None
        try:
            await current.send(channel, message)
        except NotSent as error:
            failure = error
        if alerts is not None:
            alerts.dispatcher.configure(destinations(context))
            alerts.dispatcher.note_test(channel, failure)
        if failure is None:
            await _end_failures_of_peers(context, channel)
        return {"by": channel, "error": None if failure is None else failure.message}

    return list(await gather_or_cancel(map(test, current.channels)))


async def _end_failures_of_peers(context: NodeContext, channel: str) -> None:
    """Have the other nodes try a channel again, if one of them has reported that it fails."""
    me, now_ms = context.facts.node.hex(), context.clock.now_ms()
    active = [each.about for each in still_open(EventLog(context.settings, me).events()).values()]
    if not any(each.kind is FAILURE_KINDS[channel] and each.node != me for each in active):
        return

    def changed(before: Any) -> Any:
        return {**(before or {}), "tested": {**(before or {}).get("tested", {}), channel: now_ms}}

    try:
        async with asyncio.timeout(SEND_SECONDS):
            await context.settings.change(ALERTS, changed)
    except (NodeError, TimeoutError) as error:
        log.warning("The other nodes were not told of the test alert: %r", error)


@changes(ops.SendTestHeartbeat, body=Body.NONE, password=False, refresh=False)
async def send_test_heartbeat(
    context: NodeContext[WithAlerts], request: None
) -> SendTestHeartbeatResponse:
    """Send one heartbeat from this node, and return the result."""
    if (url := heartbeat_url(context)) is None:
        raise bad_request(coded("heartbeat.not_set", "No heartbeat is set up."))
    failure = None
    try:
        await ping(url)
    except NotSent as error:
        failure = error
    alerts = context.services.alerts
    if alerts is not None and heartbeat_sender(context) == context.facts.node:
        alerts.note_heartbeat(url, failure)
    return {"error": None if failure is None else failure.message}


def heartbeat_url(context: NodeContext) -> str | None:
    match context.catalog.setting(ALERTS):
        case {"heartbeat": {"url": str(url)}}:
            return url
    return None


def heartbeat_sender(context: NodeContext) -> NodeId:
    """Return the node on which the heartbeat was set, because its network was tested. If it has no
    role, the node with the lowest id takes over."""
    stored = (context.catalog.setting(ALERTS) or {}).get("heartbeat") or {}
    nodes = sorted(context.layout.history.current.roles) or [context.facts.node]
    return next((node for node in nodes if node.hex() == stored.get("node")), nodes[0])


def language(context: NodeContext) -> str:
    found = (context.catalog.setting(ALERTS) or {}).get("language")
    return found if found in LANGUAGES else "en"


def destinations(context: NodeContext) -> Destinations:
    """Return the current destinations. This needs no disk."""
    stored, me = context.catalog.setting(ALERTS) or {}, context.facts.node
    return Destinations(
        {channel: stored[channel] for channel in CHANNELS if stored.get(channel)},
        language(context),
        cluster_name(context),
        me.hex(),
        display_name(context, me),
        stored.get("tested", {}),
    )


def _settings_json(context: NodeContext[WithAlerts]) -> AlertSettings:
    stored = context.catalog.setting(ALERTS) or {}
    webhook, mail = stored.get("webhook"), stored.get("mail")
    return {
        "language": language(context),
        "awaySeconds": stored.get("awaySeconds", AWAY_SECONDS),
        "webhook": {"host": _host(webhook["url"]), "plain": webhook["plain"]} if webhook else None,
        "mail": _mail_json(mail) if mail else None,
        "heartbeat": _heartbeat_json(context),
    }


def _host(url: str) -> str:
    return urlsplit(url).hostname or ""


def _mail_json(stored: Mapping[str, Any]) -> AlertMail:
    return {
        "host": stored["host"],
        "port": stored["port"],
        "security": stored["security"],
        "user": stored["user"],
        "sender": stored["sender"],
        "to": stored["to"],
        "hasPassword": bool(stored["password"]),
    }


def _heartbeat_json(context: NodeContext[WithAlerts]) -> AlertHeartbeat | None:
    if (url := heartbeat_url(context)) is None:
        return None
    sender = heartbeat_sender(context)
    error = _failure(context, HEARTBEAT_FAILED)
    if sender != context.facts.node:
        key = HealthCondition(HEARTBEAT_FAILED, sender.hex()).key
        begun = still_open(EventLog(context.settings, sender.hex()).events()).get(key)
        error = None if begun is None else begun.about.detail.get("reason")
    return {
        "host": _host(url),
        "intervalSeconds": HEARTBEAT_SECONDS,
        "sender": display_name(context, sender) or sender.hex()[:16],
        "error": error,
    }


def _removes(
    request: AlertWebhookRequest | AlertMailRequest | AlertHeartbeatRequest, what: str
) -> bool:
    """Return whether `remove` is set. Raises Malformed if a setting comes with it."""
    if not request.get("remove"):
        return False
    if names := ", ".join(sorted(request.keys() - {"remove"})):
        raise Malformed(f"{what} has unknown fields: {names}")
    return True


def _required(value: str | None, what: str, name: str) -> str:
    if value is None:
        raise Malformed(f"{what} is missing the field `{name}`")
    return value


def _webhook(request: AlertWebhookRequest, before: dict[str, Any]) -> dict[str, Any]:
    if _removes(request, "webhook"):
        return {}
    url = request.get("url") or before.get("url", "")
    if not _is_web_address(url):
        raise bad_request("webhook.url must be an address that begins with https:// or http://")
    return {"url": url, "plain": bool(request.get("plain"))}


def _heartbeat(request: AlertHeartbeatRequest, context: NodeContext) -> dict[str, Any]:
    if _removes(request, "heartbeat"):
        return {}
    url = (request.get("url") or heartbeat_url(context) or "").strip()
    if not _is_web_address(url):
        raise bad_request(
            coded(
                "heartbeat.bad_url",
                "heartbeat.url must be an address that begins with https:// or http://",
            )
        )
    return {"url": url, "node": context.facts.node.hex()}


def _is_web_address(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("http", "https") and bool(parts.hostname) and len(url) <= 2048
    except ValueError:
        return False


def _mail(request: AlertMailRequest, before: dict[str, Any]) -> dict[str, Any]:
    if _removes(request, "mail"):
        return {}
    security = request.get("security") or "starttls"
    if security not in _SECURITY:
        raise bad_request(f"mail.security must be one of {', '.join(_SECURITY)}")
    host, port = _required(request.get("host"), "mail", "host").strip(), request.get("port")
    if written := re.fullmatch(r"([^:]+|\[.+\]):([0-9]{1,5})", host):
        host, port = written[1].strip("[]"), int(written[2])
    port = port or _SECURITY[security]
    user, password = request.get("user") or "", request.get("password")
    sender, to = _required(request.get("sender"), "mail", "sender"), request.get("to") or []
    if not _HOST.fullmatch(host) or host.count(":") == 1 or port > 65_535:
        raise bad_request("mail.host and mail.port must be a valid host name and port")
    if not 0 < len(to) <= RECEIVERS_MAX:
        raise bad_request(said(t"mail.to must have 1 to {RECEIVERS_MAX} recipients"))
    if not all(_ADDRESS.fullmatch(address) for address in (sender, *to)):
        raise bad_request("mail.sender and mail.to must be e-mail addresses")
    if password is None and (host, user) == (before.get("host"), before.get("user")):
        password = before["password"]  # the API hides it, so a form cannot resubmit it
    if password and security == "none":
        raise bad_request("a password can only be sent over an encrypted connection")
    return {
        **{"host": host, "port": port, "security": security, "user": user},
        **{"password": password or "", "sender": sender, "to": to},
    }


def _failure(context: NodeContext[WithAlerts], kind: ConditionKind) -> str | None:
    alerts = context.services.alerts
    return None if alerts is None else dict(alerts.failures()).get(kind)


def _failing(kind: ConditionKind, context: NodeContext[WithAlerts], is_reported: bool) -> Details:
    if reason := _failure(context, kind):
        yield {"reason": shortened(reason, 400)}


for _kind in (*FAILURE_KINDS.values(), HEARTBEAT_FAILED):
    finds(_kind)(partial(_failing, _kind))
