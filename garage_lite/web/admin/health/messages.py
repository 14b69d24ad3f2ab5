"""Formats events as text for email, webhooks and the console. The texts are in web/locales/."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from garage_lite.core.health.events import Event, Turn
from garage_lite.web.admin.protocol.fields import date_text
from garage_lite.web.i18n import say

_TEST: Final = "alert.test"


class Message(NamedTuple):
    title: str
    text: str
    event: dict[str, Any]


def event_json(event: Event) -> dict[str, Any]:
    about = event.about
    return {
        "at": date_text(event.at_ms),
        "turn": event.turn.value,
        "kind": about.kind.value,
        "node": about.node,
        "detail": about.detail,
    }


def message_of(event: Event, language: str, cluster: str) -> Message:
    """Return the alert for an event. `cluster` is the cluster's display name, or ""."""
    sentence = sentence_of(event, language)
    lines = [sentence]
    if event.turn is not Turn.ENDED:
        lines += ["", say(language, f"alert.{event.about.kind.value}.safe")]
    return Message(_title(sentence, cluster), "\n".join(lines) + "\n", event_json(event))


def sentence_of(event: Event, language: str) -> str:
    """Describe an event in one sentence."""
    what = "ended" if event.turn is Turn.ENDED else "text"
    return say(language, f"alert.{event.about.kind.value}.{what}", **_values(event))


def trial_message(language: str, cluster: str, node: str) -> Message:
    sentence = say(language, _TEST, name=node)
    return Message(_title(sentence, cluster), sentence + "\n", {"kind": "test", "node": node})


def _values(event: Event) -> dict[str, Any]:
    """Return a value for every placeholder that the texts use. An event written by an older version
    may lack some."""
    blank = dict.fromkeys(("name", "path", "reason", "percent", "seconds", "count", "version"), "?")
    return {**blank, **event.about.detail}


def _title(sentence: str, cluster: str) -> str:
    """Return a single-line title, even if the names in it contain control characters."""
    first = f"[{cluster or 'Garage Lite'}] {sentence}"
    return "".join(letter if letter.isprintable() else " " for letter in first)[:200]
