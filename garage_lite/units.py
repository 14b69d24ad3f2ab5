"""Parses and formats human-readable sizes and durations for the configuration and the CLI.

Sizes follow the `bytesize` convention that Garage uses: K, KB, M, MB... are powers of 1000, and Ki,
KiB, Mi, MiB... are powers of 1024. French units (Go, Gio, jours) and decimal commas are accepted
too. This module does not know what is being measured.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final
lazy from decimal import Decimal

from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import plain, unquote

_NUMBER: Final = r"(\d{1,3}(?:[ ']\d{3})+(?:[.,]\d+)?|[.,]?\d+(?:[.,]\d+)*)"
_SIZE: Final = re.compile(rf"{_NUMBER}\s*([a-z]*)", re.ASCII)
_SIZE_MAX: Final = 2**63 - 1
_BYTES: Final[Mapping[str, int]] = {
    **dict.fromkeys(("", "b", "o", "byte", "bytes", "octet", "octets"), 1),
    **{
        name: base**power
        for power, words in enumerate(
            ("kilo kibi", "mega mebi", "giga gibi", "tera tebi", "peta pebi", "exa exbi"), 1
        )
        for word, mark, base in zip(words.split(), ("", "i"), (1000, 1024), strict=True)
        for name in (
            *(word[0] + mark + end for end in ("", "b", "o")),
            *(word + end for end in ("byte", "bytes", "octet", "octets")),
        )
    },
}

_DURATION: Final = re.compile(rf"{_NUMBER}\s*([a-z]+)(?:,? (?:and|et) |, )?\s*", re.ASCII)
_MILLISECONDS: Final[Mapping[str, int]] = {
    name: milliseconds
    for names, milliseconds in (
        ("ms msec millis millisecond milliseconds milliseconde millisecondes", 1),
        ("s sec secs second seconds seconde secondes", 1_000),
        ("m min mins minute minutes mn", 60_000),
        ("h hr hrs hour hours heure heures", 3_600_000),
        ("d day days j jour jours", 86_400_000),
        ("w week weeks sem semaine semaines", 604_800_000),
        ("month months mois", 2_629_746_000),
        ("y yr yrs year years an ans annee annees", 31_556_952_000),
    )
    for name in names.split()
}


def parse_size(text: str) -> int:
    """Parse a size such as "10M", "1.5 GiB", "1,5 To" or "4096" into bytes.

    Raises ValueError with a user-facing message.
    """
    match = _SIZE.fullmatch(_words(text))
    number = _number(match[1], text) if match else None
    if match is None or number is None or match[2] not in _BYTES:
        raise ValueError(said(t"{text!r} is not a size; use for example 500 MB, 1.5 TB or 64 MiB"))
    size = int(number * _BYTES[match[2]])
    if size > _SIZE_MAX:
        raise ValueError(said(t"{text!r} is too large"))
    return size


def decimal_point_warning(text: str) -> str | None:
    """Return a warning if the point in a valid size may be meant to separate thousands.

    Garage and earlier releases read "1.000GB" as 1 GB, so such a size can't be refused.
    """
    match = re.fullmatch(r"([1-9]\d{0,2})\.(\d{3})\s*[a-z]*", _words(text), re.ASCII)
    if match is None:
        return None
    size = format_size(parse_size(text))
    return (
        f"{text!r} is read with a decimal point, as {size}. If the point separates thousands, write"
        f" {match[1]}{match[2]}"
    )


def parse_count(text: str) -> int:
    """Parse a whole number, which may have thousands separators. Raises ValueError."""
    digits = _words(text)
    if not re.fullmatch(r"\d+|[1-9]\d{0,2}([ ',._])\d{3}(\1\d{3})*", digits, re.ASCII):
        raise ValueError(said(t"{text!r} is not a whole number of 0 or more"))
    return int(re.sub(r"\D", "", digits))


def parse_duration_ms(text: str) -> int:
    """Parse a duration such as "6h", "1d 12h", "1h30" or "2 jours" into milliseconds.

    Raises ValueError with a user-facing message.
    """
    words = re.sub(r"(?<=\d)( ?h ?[0-5]\d)$", r"\1min", _words(text))
    total: Decimal | int = 0
    at = 0
    while at < len(words) or at == 0:
        match = _DURATION.match(words, at)
        number = _number(match[1], text) if match else None
        if match is None or number is None or match[2] not in _MILLISECONDS:
            raise ValueError(
                said(t"{text!r} is not a duration; use for example 30s, 10min, 6h or 1d")
            )
        total += number * _MILLISECONDS[match[2]]
        at = match.end()
    return int(total)


def _words(text: str) -> str:
    return plain(unquote(text)).lower().replace("é", "e")


def _number(digits: str, text: str) -> Decimal | None:
    """Parse a number with a decimal point or comma and with thousands separators.

    A single point is always a decimal point, as in Garage. Raises ValueError, which quotes `text`,
    if a single comma could be either.
    """
    digits = re.sub("[ ']", "", digits)
    if re.fullmatch(r"[1-9]\d{0,2},\d{3}", digits):
        whole, decimal = digits.replace(",", ""), Decimal(digits.replace(",", ".")).normalize()
        raise ValueError(said(t"the comma in {text!r} is ambiguous; write {whole} or {decimal:f}"))
    if re.fullmatch(r"\d*[.,]?\d+", digits):
        return Decimal(digits.replace(",", "."))
    grouped = re.fullmatch(r"[1-9]\d{0,2}([.,])\d{3}(?:\1\d{3})*(?:(?!\1)[.,]\d+)?", digits)
    return Decimal(digits.replace(grouped[1], "").replace(",", ".")) if grouped else None


def format_size(size: int, *, binary: bool = False) -> str:
    """Format a size as "1.2 MB", or as "1.1 MiB" if `binary`. Sizes below a kilobyte look like "500
    B"."""
    base, prefixes, suffix = (1024, "KMGTPE", "iB") if binary else (1000, "kMGTPE", "B")
    if size < base:
        return f"{size} B"
    value, power = size / base, 0
    while value >= base and power < len(prefixes) - 1:
        value, power = value / base, power + 1
    return f"{value:.1f} {prefixes[power]}{suffix}"
