"""Content negotiation for precompressed pages (RFC 9110, section 12.5.3). No I/O."""

from __future__ import annotations

from functools import lru_cache
from typing import Final, NamedTuple

from garage_lite.core.model.objects import ObjectVersion


class Coding(NamedTuple):
    name: str
    """Name in the Content-Encoding header."""
    suffix: bytes
    """Key suffix under which the compressed variant is stored beside the original."""


class Variant(NamedTuple):
    """An object whose name says that it is a compressed copy of a page."""

    key: bytes
    version: ObjectVersion
    coding: Coding


CODINGS: Final = (Coding("br", b".br"), Coding("zstd", b".zst"), Coding("gzip", b".gz"))
"""Ordered by typical output size, smallest first."""
_ITEMS_MAX: Final = 32
_OLD_NAMES: Final = {"x-gzip": "gzip"}


@lru_cache(maxsize=256)
def accepted(header: str) -> tuple[Coding, ...]:
    """Return the codings that Accept-Encoding ranks at least as high as identity, best first."""
    weights: dict[str, float] = {}
    for item in header.split(",")[:_ITEMS_MAX]:
        name, *parameters = (part.strip().lower() for part in item.split(";"))
        weights[_OLD_NAMES.get(name, name)] = _weight(parameters)
    anything = weights.get("*", 0.0)
    plain = weights.get("identity", 0.0)
    ranked = [(weights.get(coding.name, anything), coding) for coding in CODINGS]
    ranked = [(weight, coding) for weight, coding in ranked if weight > 0 and weight >= plain]
    return tuple(coding for _, coding in sorted(ranked, key=lambda pair: -pair[0]))


def _weight(parameters: list[str]) -> float:
    """Return the quality value of parameters like `q=0.5`. An invalid value counts as 0."""
    for parameter in parameters:
        name, _, value = parameter.partition("=")
        if name.strip() == "q":
            digits = value.strip().replace(".", "", 1)
            if not digits.isascii() or not digits.isdigit() or len(digits) > 4:
                return 0.0
            return min(float(value), 1.0)
    return 1.0
