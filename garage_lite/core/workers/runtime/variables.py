"""Worker settings that can be changed at run time (`worker get`, `worker set`) and persist across
restarts.

The variables have Garage's names and bounds, with added limits for this node's network bandwidth.
This module knows no workers. Workers read a value when they need it, and register their own
read-only variables.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from garage_lite.core.block.pacing import BandwidthSchedule
from garage_lite.core.disk.monitor import SmallState
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.text.message import said


class Bounds(NamedTuple):
    default: int
    minimum: int
    maximum: int


RESYNC_WORKERS_MAX: Final = 8
RESYNC_TRANQUILITY: Final = "resync-tranquility"
RESYNC_WORKER_COUNT: Final = "resync-worker-count"
RESYNC_BANDWIDTH: Final = "resync-bandwidth"
"""Bandwidth limit for background block transfers, in bytes per second, optionally by time of day.
See `BandwidthSchedule.parse`."""
PEER_BANDWIDTH: Final = "peer-bandwidth"
"""Bandwidth limit, in the same format, for all traffic sent to other nodes."""
PEER_BANDWIDTH_MIN: Final = 125_000
"""Below this rate, a client's blocks cannot reach two other nodes before their deadline."""
SCRUB_TRANQUILITY: Final = "scrub-tranquility"
OFFLINE_READING: Final = "offline-reading"
"""1 lets the home network read this node's own copy in the console while it has no quorum."""

NUMBERS: Final[Mapping[str, Bounds]] = {
    OFFLINE_READING: Bounds(0, 0, 1),
    RESYNC_TRANQUILITY: Bounds(2, 0, 1000),
    RESYNC_WORKER_COUNT: Bounds(1, 1, RESYNC_WORKERS_MAX),
    SCRUB_TRANQUILITY: Bounds(4, 0, 1000),
}
NO_LIMIT: Final = "0"
BANDWIDTHS: Final = (PEER_BANDWIDTH, RESYNC_BANDWIDTH)
_NAMES: Final = (*NUMBERS, *BANDWIDTHS)


class LiveVariables:
    """The current value of each variable."""

    def __init__(self, state: SmallState) -> None:
        self._state = state
        self._numbers = {name: _stored(state, name, bounds) for name, bounds in NUMBERS.items()}
        kept = {name: state.get(_row(name)) for name in BANDWIDTHS}
        self._texts = {name: (text or NO_LIMIT.encode()).decode() for name, text in kept.items()}
        self._limits = {name: BandwidthSchedule.parse(text) for name, text in self._texts.items()}
        self.read_only: dict[str, Callable[[], str]] = {}
        """Read-only variables for monitoring. As in Garage, they are listed with the other
        variables."""

    def __getitem__(self, name: str) -> int:
        return self._numbers[name]

    def rate(self, name: str, minute_of_day: Callable[[], int]) -> Callable[[], int]:
        """Return a function that gives the current bandwidth limit in bytes per second, or 0 for no
        limit.

        The function is called for every frame, so it is fast when no limit is set.
        """
        texts, limits = self._texts, self._limits

        def rate() -> int:
            return 0 if texts[name] == NO_LIMIT else limits[name].rate_at(minute_of_day())

        return rate

    def all(self) -> dict[str, str]:
        return {name: self.get(name) for name in sorted((*_NAMES, *self.read_only))}

    def get(self, name: str) -> str:
        """Return the value as text. Raises InvalidArgument if there is no such variable."""
        if name in self.read_only:
            return self.read_only[name]()
        _check_known(name)
        return self._texts[name] if name in BANDWIDTHS else str(self._numbers[name])

    async def set(self, name: str, text: str) -> None:
        """Set a variable. It is in effect and durable on return. Raises InvalidArgument for a bad
        name or value."""
        if name in self.read_only:
            raise InvalidArgument(f"{name} is read-only")
        _check_known(name)
        if name in BANDWIDTHS:
            limit = _bandwidth(name, text)
            await self._state.set(_row(name), text.encode())
            self._texts[name], self._limits[name] = text, limit
        else:
            number = _number(name, text)
            await self._state.set(_row(name), text.encode())
            self._numbers[name] = number


def _check_known(name: str) -> None:
    if name not in _NAMES:
        raise InvalidArgument(f"there is no variable {name}; there are {', '.join(sorted(_NAMES))}")


def _number(name: str, text: str) -> int:
    bounds = NUMBERS[name]
    value = int(text) if text.isascii() and text.isdecimal() and len(text) < 10 else -1
    if not bounds.minimum <= value <= bounds.maximum:
        raise InvalidArgument(
            f"{name} takes a whole number from {bounds.minimum} to {bounds.maximum}, not {text!r}"
        )
    return value


def _bandwidth(name: str, text: str) -> BandwidthSchedule:
    try:
        limit = BandwidthSchedule.parse(text)
        least = PEER_BANDWIDTH_MIN if name == PEER_BANDWIDTH else 0
        if any(0 < window.rate < least for window in limit.windows):
            raise ValueError(
                said(t"at least {least // 1000}K, otherwise large objects can't be stored")
            )
        return limit
    except ValueError as error:
        raise InvalidArgument(
            said(
                t"{name} takes bytes per second, optionally with hours of the day (0 means no"
                t" limit): {error:message}"
            )
        ) from error


def _row(name: str) -> str:
    return f"variable/{name}"


def _stored(state: SmallState, name: str, bounds: Bounds) -> int:
    stored = state.get(_row(name))
    return bounds.default if stored is None else int(stored)
