"""The text by which a client continues a scan of versions: `STATE.KEY.VERSION`, with the key in
hexadecimal. Any node can continue it."""

from __future__ import annotations

import re
from typing import Final

from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.versions.scan import START
from garage_lite.web.admin.protocol.errors import bad_request

_POSITION: Final = (
    rf"\.((?:[0-9a-f]{{2}}){{0,{KEY_BYTES_MAX}}})\.([0-9a-f]{{{2 * TIMESTAMP_BYTES}}})?"
)


def format_cursor(marker: VersionListMarker, state: object = "") -> str:
    return f"{state}.{marker.key.hex()}.{marker.version_id or ''}"


def parse_cursor(text: str | None, states: str = "") -> tuple[VersionListMarker, str]:
    """Return the position and the state, which must match the pattern `states`. Without a text,
    return the start and an empty state. Raises AdminError."""
    if not text:
        return START, ""
    match = re.fullmatch(f"({states}){_POSITION}", text)
    if match is None:
        raise bad_request("`after` must be the value of `next` in the previous response.")
    return VersionListMarker(bytes.fromhex(match[2]), match[3]), match[1]
