"""Formats events as text for email, webhooks and the console. The texts are in web/locales/."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.message import pack_templates
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.i18n import texts, translate
lazy from garage_lite.web.admin.api.health import ClusterEvent, ConditionDetail

_TEST: Final = "alert.test"


class AlertMessage(NamedTuple):
    cluster: str
    """The cluster's display name, or ""."""
    text: str
    event: Mapping[str, object]
    sentence: str
    """The beginning of `text`."""

    @property
    def title(self) -> str:
        """A single line, even if the names in it contain control characters."""
        return _one_line(f"{self._label} {self.sentence}")[:200]

    @property
    def labelled_text(self) -> str:
        """The text for a channel that has no separate title."""
        rest = self.text.removeprefix(self.sentence)
        return _one_line(f"{self._label} {self.sentence}") + rest.rstrip()

    @property
    def _label(self) -> str:
        return f"[{self.cluster or 'Garage Lite'}]"


def detail_json(condition: HealthCondition) -> ConditionDetail:
    """Return a condition's detail with the API's type. The core keeps it as stored JSON, which may
    come from another node or release."""
    stored: Any = pack_templates(condition.detail)
    detail: ConditionDetail = stored
    return detail


def event_json(event: HealthEvent) -> ClusterEvent:
    about = event.about
    return {
        "at": format_date(event.at_ms),
        "turn": event.turn.value,
        "kind": about.kind.name,
        "node": about.node,
        "detail": detail_json(about),
        "topic": about.topic,
    }


def message_of(event: HealthEvent, language: str, cluster: str) -> AlertMessage:
    """Return the alert for an event. `cluster` is the cluster's display name, or ""."""
    sentence = sentence_of(event, language)
    lines = [sentence]
    if event.turn is not Transition.ENDED:
        lines += ["", translate(language, text_key(event.about.topic, "safe"))]
        if "objects" in event.about.detail:
            lines += filter(None, [objects_text(detail_json(event.about), language)])
            lines.append(translate(language, "loss.see_troubles"))
    return AlertMessage(cluster, "\n".join(lines) + "\n", event_json(event), sentence)


def text_key(topic: str, part: str) -> str:
    """Return the key of a condition's text, or of a general one if a newer release has added it."""
    key = f"alert.{topic}.{part}"
    return key if key in texts("en") else f"alert.unknown.{part}"


def sentence_of(event: HealthEvent, language: str, topic: str | None = None) -> str:
    """Describe an event in one sentence. One that another release wrote may lack some values."""
    about = event.about
    key = text_key(topic or about.topic, "ended" if event.turn is Transition.ENDED else "text")
    known = {"kind": about.kind.name, **about.detail}
    names = re.findall(r"\{(\w+)\}", texts(language)[key])
    return translate(language, key, **{name: known.get(name, "?") for name in names})


def objects_text(detail: ConditionDetail, language: str) -> str:
    """Name the objects in the detail of a loss, in one line, or return "" if none is known."""
    names = [_one_line(name) for name in detail.get("objects", ())]
    if not names:
        return ""
    total = max(detail.get("objectCount", 0), len(names))
    more = [translate(language, "loss.more", n=total - len(names))] * (total > len(names))
    return f"{translate(language, 'loss.objects', n=total)} {', '.join([*names, *more])}"


def notice_text(kind: str, names: Sequence[str], language: str = "en", megabytes: int = 0) -> str:
    """Describe a notice (core/health/notices.py)."""
    listed, topic = ", ".join(names), "blocked" if kind == "rebalancing" and names else kind
    return translate(language, f"notice.{topic}", n=len(names), names=listed, megabytes=megabytes)


def sample_message(language: str, cluster: str, node: str, name: str = "") -> AlertMessage:
    """Return the test alert of the node with this host name and, if it differs, display name."""
    sentence = translate(language, _TEST, name=name or node)
    return AlertMessage(cluster, sentence + "\n", {"kind": "test", "node": node}, sentence)


def _one_line(text: str) -> str:
    return "".join(letter if letter.isprintable() else " " for letter in text)
