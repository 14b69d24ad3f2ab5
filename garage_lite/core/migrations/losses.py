"""Migrations of the rows in which a node keeps the state of its losses and of its recovery."""

from __future__ import annotations

from typing import Any

from garage_lite.core.migrations.messages import with_sentence_code
from garage_lite.core.text.message import template_json


def losses_state(fields: list[Any]) -> list[Any]:
    """0.2.0 and 0.3.0 stored neither the code of the last recovery's reason, nor the losses whose
    blocks were checked."""
    match fields:
        case [due, settled, recovery, kinds, damaged, unreadable]:
            return [due, settled, _last_recovery(recovery), kinds, damaged, unreadable, []]
    return fields


def recovery_progress(fields: list[Any]) -> list[Any]:
    """Up to 0.7.0, the row has no field for the code of the recovery's reason."""
    match fields:
        case [str(reason), _, _, _]:
            return [*fields, template_json(with_sentence_code(reason))]
    return fields


def _last_recovery(recovery: Any) -> Any:
    match recovery:
        case [at_ms, str(reason)]:
            return [at_ms, reason, template_json(with_sentence_code(reason))]
    return recovery
