"""Where alerts go and how they are worded: all that is needed to send one without the metadata."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.core.records import stored, unpack
from garage_lite.services.alerts.webhook import Mail, Webhook, post
from garage_lite.web.admin.handlers.event_messages import AlertMessage
lazy from garage_lite.services.alerts.mail import mail

LANGUAGES: Final = ("en", "fr")
CHANNELS: Final = ("webhook", "mail")


@stored("channels language cluster node name tested", is_checked=True)
@dataclass(frozen=True, slots=True)
class Destinations:
    channels: dict[str, dict[str, Any]] = field(default_factory=dict, repr=False)
    """The stored settings of each channel that is on."""
    language: str = "en"
    cluster: str = ""
    """The cluster's display name."""
    node: str = ""
    """This node's id in hex."""
    name: str = ""
    """This node's display name."""
    tested: dict[str, int] = field(default_factory=dict)
    """When a test alert on another node last ended each channel's failure."""

    @classmethod
    def restored(cls, packed: Any) -> Destinations:
        """Decode the stored form. Anything else gives no destinations."""
        try:
            found = unpack(cls, packed)
        except ValueError:
            return cls()
        known = {name: each for name, each in found.channels.items() if name in CHANNELS}
        return replace(found, channels=known) if found.language in LANGUAGES else cls()

    def revision(self, channel: str) -> str:
        """Return a digest of a channel's settings, or "" if it is off."""
        if channel not in self.channels:
            return ""
        text = json.dumps([self.channels[channel], self.tested.get(channel)], sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:16]

    async def send(
        self, channel: str, message: AlertMessage, only_to: tuple[str, ...] = ()
    ) -> None:
        """Send a message on a channel that is on, or only to some recipients. Raises NotSent."""
        settings = self.channels[channel]
        if channel == "webhook":
            await post(unpack(Webhook, settings), message)
        else:
            await mail(unpack(Mail, settings | {"to": only_to or settings["to"]}), message)
