"""Checks the cluster's health periodically, records changes as events, and sends alerts. The
same loop removes expired share links."""

from __future__ import annotations

import logging
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError, NodeError
from garage_lite.core.health.conditions import conditions
from garage_lite.core.health.events import HealthEvent, new_events, still_open, without_repeats
from garage_lite.core.store.share_links import ShareLinks
from garage_lite.core.tasks import wait_for_event
from garage_lite.services.alerts.operations import CHANNELS, language, send
from garage_lite.services.alerts.outbox import Outbox
from garage_lite.services.alerts.webhook import MessageRejected, NotSent, PartlySent
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.handlers.event_messages import message_of
from garage_lite.web.admin.handlers.health_probes import ALERTS, observe
from garage_lite.web.admin.handlers.peers import cluster_name
from garage_lite.web.admin.protocol.context import AdminContext

log = logging.getLogger(__name__)

CHECK_INTERVAL_SECONDS: Final = 30.0


class HealthMonitor:
    """The periodic health check. Each node runs one."""

    def __init__(
        self, context: AdminContext, interval_seconds: float = CHECK_INTERVAL_SECONDS
    ) -> None:
        self._context = context
        self._interval_seconds = interval_seconds
        self._log = EventLog(context.settings, context.facts.node.hex())
        self._outboxes = {channel: Outbox() for channel in CHANNELS}

    async def run(self) -> None:
        """Check until cancelled."""
        losses_changed = self._context.workers.losses.tracker.changed
        while True:
            await wait_for_event(losses_changed, self._interval_seconds)
            losses_changed.clear()
            try:
                await self.check()
                await self._remove_expired_links()
            except GarageLiteError as error:
                log.warning("Can't check for problems: %s", error.message)
            except Exception:
                log.exception("The check for problems failed")

    async def _remove_expired_links(self) -> None:
        context = self._context
        links = ShareLinks(context.settings, context.catalog, context.facts.node)
        try:
            await links.clean_up(context.layout.history.nodes(), context.clock.now_ms())
        except NodeError as error:
            log.debug("Expired share links will be removed later: %s", error.message)

    async def check(self) -> list[HealthEvent]:
        """Run one check and return the new events.

        Events are recorded before alerts are sent, so the console shows them even if the node
        crashes in between.
        """
        context = self._context
        events = self._log.events()
        seen = await observe(context)
        found = conditions(seen, set(still_open(events)))
        new = new_events(found, events, context.clock.now_ms(), seen)
        announced = without_repeats(new)
        for event in announced:
            log.warning("%s", message_of(event, "en", "").text.splitlines()[0])
        await self._log.add(new)
        stored = context.catalog.setting(ALERTS) or {}
        for channel, outbox in self._outboxes.items():
            outbox.update(stored.get(channel), announced, context.clock.now_ms())
            await self._send_alerts(channel, stored.get(channel), outbox)
        return new

    async def _send_alerts(self, channel: str, settings: Any, outbox: Outbox) -> None:
        """Send a channel's due alerts in order, until one fails."""
        context = self._context
        while (event := outbox.due(context.clock.monotonic_us() / 1e6)) is not None:
            message = message_of(event, language(context), cluster_name(context))
            try:
                await send(channel, settings, message)
            except PartlySent as error:
                log.warning("An alert did not reach every recipient: %s", error.message)
            except NotSent as error:
                log.warning("An alert could not be sent: %s", error.message)
                now_s = context.clock.monotonic_us() / 1e6
                outbox.failed(now_s, is_permanent=isinstance(error, MessageRejected))
                return
            outbox.sent()
