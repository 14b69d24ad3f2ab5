"""The migration of the row in which core/cluster/sync/losses.py keeps its state."""

from __future__ import annotations

from typing import Any

from garage_lite.core.migrations.messages import with_sentence_code
from garage_lite.core.text.coded import code_json


def losses_state(fields: list[Any]) -> list[Any]:
    """0.2.0 and 0.3.0 stored neither the code of the last recovery's reason, nor the losses whose
    blocks were checked."""
    match fields:
        case [due, settled, recovery, kinds, damaged, unreadable]:
            return [due, settled, _last_recovery(recovery), kinds, damaged, unreadable, []]
    return fields


def _last_recovery(recovery: Any) -> Any:
    match recovery:
        case [at_ms, str(reason)]:
            return [at_ms, reason, code_json(with_sentence_code(reason))]
    return recovery
