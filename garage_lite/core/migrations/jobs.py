"""Migrations of the records of jobs, for the argument `migrate` of `JobStore`."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.text.message import code_of, with_code

_SAME_CONTENT: Final = "The same content was already here, and keeps its own time and metadata."


def bucket_job(document: Any) -> Any:
    """Give a confirmation to a restore from a backup that 0.3.0 or 0.4.0 began."""
    match document:
        case {
            "kind": "backup restore",
            "started_ms": int(started_ms),
            "request": {"position": dict(position)} as request,
        } if "confirmed" not in position:
            position = {**position, "confirmed": _confirmation(started_ms)}
            return {**document, "request": {**request, "position": position}}
    return document


def import_record(document: Any) -> Any:
    """Give a confirmation to an import that began without one. Up to 0.3.0, notes had no code."""
    match document:
        case {"started_ms": int(started_ms)} if "confirmation" not in document:
            document = {**document, "confirmation": _confirmation(started_ms)}
    match document:
        case {"report": {"notes": list(notes)} as report}:
            return {**document, "report": {**report, "notes": [*map(_import_note, notes)]}}
    return document


def _import_note(note: Any) -> Any:
    """A resumed import counts this note anew, and finds the earlier count by its code."""
    match note:
        case {"message": str(text)} if text == _SAME_CONTENT and code_of(text) is None:
            return {**note, "message": with_code(text, "import.same_content")}
    return note


def _confirmation(started_ms: int) -> dict[str, int]:
    """The job may replace only what existed at its start, which is all that was recorded."""
    return {"created_ms": started_ms, "created_clock": started_ms * 1000}
