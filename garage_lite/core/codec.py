"""Row serialization: msgpack arrays that start with a format version tag.

The encoding is canonical: equal values produce equal bytes on every machine, because digests and
compare-and-delete operate on the bytes. Rows are therefore arrays, integers always use msgpack's
shortest form, and mappings inside a document are sorted by key (`canonical`).

    row = array [ tag, field, field, ... ]

A reader migrates a row with an older tag, and raises StorageFailed for a newer tag. A row that uses
no feature of a newer format is still written with the older tag, so that nodes of both versions can
read it and it never needs rewriting.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from typing import Any

import msgpack

from garage_lite.core.errors import StorageFailed

Migration = Callable[[list[Any]], list[Any]]

_pack = msgpack.Packer(use_bin_type=True, autoreset=True).pack


def encode(tag: int, fields: Sequence[Any]) -> bytes:
    """Return the canonical encoding of a row."""
    packed: bytes = _pack([tag, *fields])
    return packed


def decode(data: bytes, tag: int, migrations: Mapping[int, Migration] | None = None) -> list[Any]:
    """Return the fields of a row that was written with `tag` or an older tag.

    Each entry of `migrations` upgrades a row by one version. Raises StorageFailed if `data` is not
    such a row.
    """
    try:
        row = msgpack.unpackb(data, raw=False, use_list=True)
    except (ValueError, msgpack.UnpackException) as error:
        raise StorageFailed(f"a metadata row can't be read: {error}") from error
    if not isinstance(row, list) or not row or type(row[0]) is not int:
        raise StorageFailed("a metadata row can't be read: it has no version tag")
    while row[0] != tag:
        lift = (migrations or {}).get(row[0])
        if lift is None:
            raise StorageFailed(f"a metadata row has format {row[0]}; this version reads {tag}")
        row = [row[0] + 1, *lift(row[1:])]
    return row[1:]


def row_decoder[**P, R](decoder: Callable[P, R]) -> Callable[P, R]:
    """Wrap a row decoder so that a malformed row raises StorageFailed and nothing else.

    This covers missing fields, extra fields and fields of the wrong type.
    """

    @wraps(decoder)
    def checked(*args: P.args, **kwargs: P.kwargs) -> R:
        try:
            return decoder(*args, **kwargs)
        except (ValueError, TypeError, LookupError, AttributeError) as error:
            raise StorageFailed(f"a metadata row can't be read: {error}") from error

    return checked


def canonical(value: Any) -> Any:
    """Return the document with every mapping sorted by key, so that equal documents encode equally.

    A document consists of dict, list, str, int, bool and None.
    """
    if isinstance(value, dict):
        return {key: canonical(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [canonical(each) for each in value]
    return value
