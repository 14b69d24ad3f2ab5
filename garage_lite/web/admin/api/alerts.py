"""The types of the Admin API operations on alerts."""

from typing import TypedDict

from garage_lite.web.admin.api.common import Count


class AlertWebhook(TypedDict):
    """Garage Lite: a webhook that receives alerts."""

    host: str
    """Host of the webhook URL"""
    plain: bool
    """Whether alerts are sent as plain text instead of JSON"""


class AlertMail(TypedDict):
    """Garage Lite: the settings for email alerts."""

    host: str
    """SMTP server"""
    port: Count
    """SMTP port"""
    security: str
    """`tls`, `starttls` or `none`"""
    user: str
    """SMTP user name; empty if there is none"""
    sender: str
    """Sender address"""
    to: list[str]
    """Recipient addresses"""
    hasPassword: bool
    """Whether a password is set"""


class AlertHeartbeat(TypedDict):
    """Garage Lite: the regular GET request to a monitoring service."""

    host: str
    """Host of the heartbeat URL"""
    intervalSeconds: Count
    """Seconds between two requests"""
    sender: str
    """Name of the node that sends it while all nodes are online"""
    error: str | None
    """Error message, if the heartbeat is failing"""


class AlertSettings(TypedDict):
    """Garage Lite: the alert settings, without secrets."""

    language: str
    """Language of the alerts"""
    awaySeconds: Count
    """Seconds for which a node may be down before an alert is sent"""
    webhook: AlertWebhook | None
    """Webhook settings"""
    mail: AlertMail | None
    """Email settings"""
    heartbeat: AlertHeartbeat | None
    """Heartbeat settings"""


GetAlertSettingsResponse = AlertSettings
"""Garage Lite: the response of GetAlertSettings."""


class AlertWebhookRequest(TypedDict, total=False):
    """Garage Lite: webhook settings to apply."""

    remove: bool | None
    """Remove the webhook"""
    url: str | None
    """Webhook URL; unchanged if omitted"""
    plain: bool | None
    """Send plain text instead of JSON"""


class AlertMailRequest(TypedDict, total=False):
    """Garage Lite: email settings to apply."""

    remove: bool | None
    """Stop sending email alerts"""
    host: str | None
    """SMTP server"""
    port: Count | None
    """SMTP port; the standard port if omitted"""
    security: str | None
    """`tls`, `starttls` or `none`"""
    user: str | None
    """SMTP user name"""
    password: str | None
    """SMTP password; if omitted, the stored one is kept for the same host and user"""
    sender: str | None
    """Sender address"""
    to: list[str] | None
    """Recipient addresses"""


class AlertHeartbeatRequest(TypedDict, total=False):
    """Garage Lite: heartbeat settings to apply. The node that receives them becomes the sender."""

    remove: bool | None
    """Stop sending the heartbeat"""
    url: str | None
    """Heartbeat URL; unchanged if omitted"""


class UpdateAlertSettingsRequest(TypedDict, total=False):
    """Garage Lite: alert settings to apply. Omitted settings are unchanged."""

    language: str | None
    """`en` or `fr`"""
    awaySeconds: Count | None
    """Seconds for which a node may be down before an alert is sent"""
    webhook: AlertWebhookRequest | None
    """Webhook settings"""
    mail: AlertMailRequest | None
    """Email settings"""
    heartbeat: AlertHeartbeatRequest | None
    """Heartbeat settings"""


UpdateAlertSettingsResponse = AlertSettings
"""Garage Lite: the response of UpdateAlertSettings."""


class SentAlert(TypedDict):
    """Garage Lite: the result of sending an alert."""

    by: str
    """`webhook` or `mail`"""
    error: str | None
    """Error message, if sending failed"""


SendTestAlertResponse = list[SentAlert]
"""Garage Lite: the response of SendTestAlert."""


class SendTestHeartbeatResponse(TypedDict):
    """Garage Lite: the response of SendTestHeartbeat."""

    error: str | None
    """Error message, if sending failed"""
