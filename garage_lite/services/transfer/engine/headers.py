"""Fits an object's headers into the size that a destination stores. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping


def header_bytes(headers: Iterable[tuple[str, str]]) -> int:
    return sum(len((name + value).encode(errors="replace")) for name, value in headers)


def largest_beyond(headers: Mapping[str, str], bytes_max: int) -> list[str]:
    """Return the names of the fewest headers without which the others fit into `bytes_max`."""
    sizes = sorted((header_bytes([pair]), pair[0]) for pair in headers.items())
    total, names = sum(size for size, _ in sizes), []
    while total > bytes_max:
        size, name = sizes.pop()
        total -= size
        names.append(name)
    return names
