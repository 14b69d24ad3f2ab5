"""The alert settings, the operations on them, and the sending of alerts.

The cluster setting `alerts` is {language, awaySeconds, webhook: {url, plain}, mail: {host, port,
security, user, password, sender, to}}. Every node stores it, because any node may be the only one
left to send an alert. The password and the webhook URL are never returned.
"""

from __future__ import annotations

import re
from typing import Any, Final
from urllib.parse import urlsplit

from garage_lite.core.health.conditions import AWAY_SECONDS
from garage_lite.services.alerts.webhook import Mail, NotSent, Webhook, post
from garage_lite.web.admin.handlers.event_messages import AlertMessage, sample_message
from garage_lite.web.admin.handlers.health_probes import ALERTS
from garage_lite.web.admin.handlers.peers import cluster_name
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import Body, changes, reads

LANGUAGES: Final = ("en", "fr")
CHANNELS: Final = ("webhook", "mail")
RECEIVERS_MAX: Final = 10
AWAY_SECONDS_MAX: Final = 30 * 24 * 3600
_SECURITY: Final = {"tls": 465, "starttls": 587, "none": 25}
"""The security modes, each with its default port."""
_ADDRESS: Final = re.compile(r"[^\s@,;<>\"]{1,64}@[^\s@,;<>\"]{1,190}")
_HOST: Final = re.compile(r"[A-Za-z0-9.:_-]{1,253}")


@reads("GetAlertSettings", refresh=False)
async def get_alert_settings(context: AdminContext, fields: AdminFields) -> Any:
    return _settings_json(context)


@changes("UpdateAlertSettings", password=False, refresh=False)
async def update_alert_settings(context: AdminContext, fields: AdminFields) -> Any:
    """Update the alert settings. Omitted fields are unchanged; {"remove": true} in place of a
    channel removes it."""
    language = fields.optional_text("language")
    if language not in (None, *LANGUAGES):
        raise bad_request(f"language must be one of {', '.join(LANGUAGES)}")
    away = fields.optional_number("awaySeconds")
    if away is not None and not 1 <= away <= AWAY_SECONDS_MAX:
        raise bad_request(f"awaySeconds must be from 1 to {AWAY_SECONDS_MAX}")
    stored = context.catalog.setting(ALERTS) or {}
    webhook = fields.inner("webhook", lambda inner: _webhook(inner, stored.get("webhook") or {}))
    mail_config = fields.inner("mail", lambda inner: _mail(inner, stored.get("mail") or {}))
    fields.end()
    changes = {"language": language, "awaySeconds": away, "webhook": webhook, "mail": mail_config}

    def changed(before: Any) -> Any:
        after = {**(before or {}), **{key: new for key, new in changes.items() if new is not None}}
        return {key: value for key, value in after.items() if value}

    await context.settings.change(ALERTS, changed)
    return _settings_json(context)


@changes("SendTestAlert", body=Body.NONE, password=False, refresh=False)
async def send_test_alert(context: AdminContext, fields: AdminFields) -> Any:
    """Send a test alert on every configured channel, and return the result of each."""
    message = sample_message(language(context), cluster_name(context), context.facts.hostname)
    stored, results = context.catalog.setting(ALERTS) or {}, []
    for channel in filter(stored.get, CHANNELS):
        failure = None
        try:
            await send(channel, stored[channel], message)
        except NotSent as error:
            failure = error.message
        results.append({"by": channel, "error": failure})
    return results


def language(context: AdminContext) -> str:
    found = (context.catalog.setting(ALERTS) or {}).get("language")
    return found if found in LANGUAGES else "en"


async def send(channel: str, settings: dict[str, Any], message: AlertMessage) -> None:
    """Send a message on one channel, given that channel's stored settings. Raises NotSent."""
    if channel == "webhook":
        await post(Webhook(**settings), message)
    else:
        from garage_lite.services.alerts.mail import mail

        await mail(Mail(**{**settings, "to": tuple(settings["to"])}), message)


def _settings_json(context: AdminContext) -> dict[str, Any]:
    stored = context.catalog.setting(ALERTS) or {}
    webhook, mail_config = stored.get("webhook"), stored.get("mail")
    return {
        "language": language(context),
        "awaySeconds": stored.get("awaySeconds", AWAY_SECONDS),
        "webhook": webhook
        and {"host": urlsplit(webhook["url"]).hostname, "plain": webhook["plain"]},
        "mail": mail_config
        and {
            **{key: value for key, value in mail_config.items() if key != "password"},
            "hasPassword": bool(mail_config["password"]),
        },
    }


def _webhook(fields: AdminFields, before: dict[str, Any]) -> dict[str, Any]:
    if fields.flag("remove"):
        return {}
    url = fields.optional_text("url") or before.get("url", "")
    try:
        parts = urlsplit(url)
        good = parts.scheme in ("http", "https") and bool(parts.hostname) and len(url) <= 2048
    except ValueError:
        good = False
    if not good:
        raise bad_request("webhook.url must be an address that begins with https:// or http://")
    return {"url": url, "plain": fields.flag("plain")}


def _mail(fields: AdminFields, before: dict[str, Any]) -> dict[str, Any]:
    if fields.flag("remove"):
        return {}
    security = fields.optional_text("security") or "starttls"
    if security not in _SECURITY:
        raise bad_request(f"mail.security must be one of {', '.join(_SECURITY)}")
    host, port = fields.text("host").strip(), fields.optional_number("port")
    if written := re.fullmatch(r"([^:]+|\[.+\]):([0-9]{1,5})", host):
        host, port = written[1].strip("[]"), int(written[2])
    port = port or _SECURITY[security]
    user, password = fields.optional_text("user") or "", fields.optional_text("password")
    sender, to = fields.text("sender"), fields.texts("to")
    if not _HOST.fullmatch(host) or host.count(":") == 1 or port > 65_535:
        raise bad_request("mail.host and mail.port must be a valid host name and port")
    if not 0 < len(to) <= RECEIVERS_MAX:
        raise bad_request(f"mail.to must have 1 to {RECEIVERS_MAX} recipients")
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
