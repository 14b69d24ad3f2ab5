"""Settings of workers that change while they run (`worker get`, `worker set`), kept over restarts.

Garage's names and bounds, and how much of the network this node may take. Knows no worker: they
read the value when they need it, and say themselves what else is shown beside the settings.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from garage_lite.core.block.pacing import Bandwidth
from garage_lite.core.disk.block.directories import SmallState
from garage_lite.core.errors import InvalidArgument


class Bounds(NamedTuple):
    default: int
    least: int
    most: int


RESYNC_WORKERS_MAX: Final = 8
RESYNC_TRANQUILITY: Final = "resync-tranquility"
RESYNC_WORKER_COUNT: Final = "resync-worker-count"
RESYNC_BANDWIDTH: Final = "resync-bandwidth"
"""Bytes per second of blocks that travel in the background, with hours of the day: see
`Bandwidth.parse`."""
PEER_BANDWIDTH: Final = "peer-bandwidth"
"""The same of all that is sent to other nodes."""
PEER_BANDWIDTH_MIN: Final = 125_000
"""With less, blocks that a client sends don't reach two other nodes in the time that they have."""
SCRUB_TRANQUILITY: Final = "scrub-tranquility"

NUMBERS: Final[Mapping[str, Bounds]] = {
    RESYNC_TRANQUILITY: Bounds(2, 0, 1000),
    RESYNC_WORKER_COUNT: Bounds(1, 1, RESYNC_WORKERS_MAX),
    SCRUB_TRANQUILITY: Bounds(4, 0, 1000),
}
NO_LIMIT: Final = "0"
BANDWIDTHS: Final = (PEER_BANDWIDTH, RESYNC_BANDWIDTH)
_NAMES: Final = (*NUMBERS, *BANDWIDTHS)


class LiveVariables:
    """The present value of each variable."""

    def __init__(self, state: SmallState) -> None:
        self._state = state
        self._numbers = {name: _stored(state, name, bounds) for name, bounds in NUMBERS.items()}
        kept = {name: state.get(_row(name)) for name in BANDWIDTHS}
        self._texts = {name: (text or NO_LIMIT.encode()).decode() for name, text in kept.items()}
        self._limits = {name: Bandwidth.parse(text) for name, text in self._texts.items()}
        self.facts: dict[str, Callable[[], str]] = {}
        """Shown like variables and set by nobody, as in Garage: what monitoring asks for."""

    def __getitem__(self, name: str) -> int:
        return self._numbers[name]

    def rate(self, name: str, minute_of_day: Callable[[], int]) -> Callable[[], int]:
        """Tells the bytes per second that a bandwidth allows now; 0: no limit. Asked for every
        frame, so it is quick where none is set."""
        texts, limits = self._texts, self._limits

        def rate() -> int:
            return 0 if texts[name] == NO_LIMIT else limits[name].rate_at(minute_of_day())

        return rate

    def all(self) -> dict[str, str]:
        return {name: self.get(name) for name in sorted((*_NAMES, *self.facts))}

    def get(self, name: str) -> str:
        """Raises InvalidArgument if there is no such variable."""
        if name in self.facts:
            return self.facts[name]()
        _check_known(name)
        return self._texts[name] if name in BANDWIDTHS else str(self._numbers[name])

    async def set(self, name: str, text: str) -> None:
        """In force and durable on return. Raises InvalidArgument on a bad name or value."""
        if name in self.facts:
            raise InvalidArgument(f"{name} can only be read")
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
    if not bounds.least <= value <= bounds.most:
        raise InvalidArgument(
            f"{name} takes a whole number from {bounds.least} to {bounds.most}, not {text!r}"
        )
    return value


def _bandwidth(name: str, text: str) -> Bandwidth:
    try:
        limit = Bandwidth.parse(text)
        least = PEER_BANDWIDTH_MIN if name == PEER_BANDWIDTH else 0
        if any(0 < window.rate < least for window in limit.windows):
            raise ValueError(f"at least {least // 1000}K, or nothing big can be stored")
        return limit
    except ValueError as error:
        raise InvalidArgument(
            f"{name} takes bytes per second, with hours of the day if you like"
            f" (0 is no limit): {error}"
        ) from error


def _row(name: str) -> str:
    return f"variable/{name}"


def _stored(state: SmallState, name: str, bounds: Bounds) -> int:
    stored = state.get(_row(name))
    return bounds.default if stored is None else int(stored)
