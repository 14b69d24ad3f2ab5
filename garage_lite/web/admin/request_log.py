"""The request log of the ports of the Admin API and the console.

Its lines have the format and the logger of web/http/middleware.py, with `token NAME`,
`account NAME` or a drive's `key ID`. The handlers leave what they know on the request, under the
keys below.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final
from urllib.parse import quote

from aiohttp import web

from garage_lite.core.ports import Clock, Entropy
from garage_lite.web.http import middleware
from garage_lite.web.http.origin import Environment
from garage_lite.web.http.redaction import HIDDEN
from garage_lite.web.http.request import CLIENT_GONE, NOBODY

ADDRESS: Final = web.RequestKey("address", str)
"""The client's address, also behind a trusted proxy."""
TOKEN: Final = web.RequestKey("token", str)
"""The name of the token that was tried."""
ACCOUNT: Final = web.RequestKey("account", str)
"""The name of the account that is logged in, or whose password was tried."""
KEY: Final = web.RequestKey("key", str)
"""The id of the access key that a drive has tried."""
NOTE: Final = web.RequestKey("note", str)
"""The error code, or why the response is incomplete."""
STREAMED: Final[web.RequestKey[tuple[int, int]]] = web.RequestKey("streamed")
"""The status of a streamed response, and the bytes of its body that have been sent."""
MAY_REPEAT: Final = web.RequestKey("may repeat", bool)
"""Set on a request of the kind that an open page sends every few seconds."""

INVALID_TOKEN: Final = "InvalidToken"
WRONG_CODE: Final = "WrongCode"

REPEAT_SECONDS: Final = 600
_REMEMBERED_MAX: Final = 256
_PROBES: Final = ("/health", "/minio/health/live")
_ROUTINE: Final = ("/static/", "/manual/", "/metrics", "/status", "/check")
_SHOWN_PARAMETERS: Final = frozenset(["id", "node", "key", "prefix", "folder", "version"])


class RequestLog:
    """Logs at INFO, except what monitors and open pages repeat all day, which is DEBUG."""

    def __init__(self, clock: Clock, entropy: Entropy) -> None:
        self.clock = clock
        self._requests = int.from_bytes(entropy.token(7))
        self._logged_us: dict[int, int] = {}
        """When each request that may repeat was last logged, by its hash."""
        self.configure(True, ())

    def configure(self, log_requests: bool, trusted_proxies: Sequence[str]) -> None:
        """Apply the settings of a node. The ports can be open before it has any."""
        self._log_requests = log_requests
        self.environment = Environment(self.clock, trusted_proxies)

    def write(self, request: web.BaseRequest, status: int, sent: int, started_us: int) -> None:
        """Log a request that has ADDRESS. `started_us` is on the monotonic clock."""
        now_us, note = self.clock.monotonic_us(), request.get(NOTE, "")
        status, sent = request.get(STREAMED, (status, sent))
        has_failed = not 0 < status < 400 or note not in ("", CLIENT_GONE)
        if request.path in _PROBES:
            is_shown = False
        else:
            is_shown = has_failed or (self._log_requests and not self._is_routine(request, now_us))
        level = logging.INFO if is_shown else logging.DEBUG
        if not middleware.log.isEnabledFor(level):
            return
        self._requests += 1
        kind, name = ("account", request[ACCOUNT]) if ACCOUNT in request else ("token", None)
        if KEY in request:
            kind, name = "key", request[KEY]
        line = middleware.request_line(
            request.method,
            shown_target(request.raw_path, has_failed=has_failed),
            status,
            sent,
            now_us - started_us,
            kind,
            quote((name or request.get(TOKEN) or NOBODY)[:100], "@+", errors="replace"),
            f"{self._requests:016X}",
            note,
            request[ADDRESS],
        )
        middleware.log.log(level, "%s", line)

    def _is_routine(self, request: web.BaseRequest, now_us: int) -> bool:
        if request.path.startswith(_ROUTINE):
            return True
        if not request.get(MAY_REPEAT):
            return False
        same = hash((request[ADDRESS], request.get(ACCOUNT), request.method, request.raw_path))
        last_us = self._logged_us.get(same)
        if last_us is not None and now_us - last_us < REPEAT_SECONDS * 1_000_000:
            return True
        if len(self._logged_us) >= _REMEMBERED_MAX:
            self._logged_us.clear()
        self._logged_us[same] = now_us
        return False


def shown_target(target: str, *, has_failed: bool) -> str:
    """Return the target with only the parameters that name what the request was about.

    Those of a failed request may name nothing, and hold a secret that was pasted by mistake.
    """
    path, _, query = target.partition("?")
    if not query:
        return path
    items = query.split("&")
    shown = [one for one in items if not has_failed and one.partition("=")[0] in _SHOWN_PARAMETERS]
    return f"{path}?{'&'.join(shown if len(shown) == len(items) else [*shown, HIDDEN])}"
