"""The stored form of the records of jobs and services.

A record is a dataclass or a NamedTuple, and its annotations say how to read it. A dataclass is
stored as a map and a NamedTuple as an array, in which new fields go last. A class that has its own
methods `pack` and `unpack` is stored as they say.

A field that has its default is left out, and a field that is missing has its default. A new field
therefore changes nothing until it is used, and a default must never change. Any other change of a
record needs a migration (core/migrations/).

Unknown fields are kept, because a newer release may have written them during a failed trial. A
record that has some is an instance of a subclass that holds them, which `dataclasses.replace` and
`_replace` preserve. It is equal to the same record without them.

A `MessageText` is stored as its English text. One member has the templates and the codes of a
document's messages:

    {"messageCodes": {"/a is full.": {"parts": ["", "/a", " is full."]}}, "error": "/a is full."}
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import Any, Final, NamedTuple, get_args, get_origin, get_type_hints

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.migrations.messages import CODES_MEMBER, json_members
from garage_lite.core.text.message import templates_in, with_templates

_ALWAYS: Final = object()
"""Stands for the default of a field that is never left out."""


class _Options(NamedTuple):
    always_written: str = ""
    transient: str = ""
    as_array: bool | None = None
    is_checked: bool = False
    key: Callable[[str], str] = str


class _Field(NamedTuple):
    name: str
    key: str
    hint: Any
    default: Any
    """In its stored form."""
    is_required: bool
    """Whether it has no default, so that a record without it is damaged."""


def stored[R](
    always_written: str = "",
    *,
    transient: str = "",
    as_array: bool | None = None,
    is_checked: bool = False,
    key: Callable[[str], str] = str,
) -> Callable[[type[R]], type[R]]:
    """Describe a record whose stored form differs from the usual one. New records need none.

    The fields in `always_written` are stored even at their defaults, only because 0.6.0 takes a
    record without them for damaged. The `transient` ones are neither written nor read. Both are
    names with spaces between them.

    `is_checked` makes a text, number or flag of the wrong type count as damage. `key` returns the
    stored name of a field.
    """

    def describe(kind: Any) -> Any:
        kind._stored = _Options(always_written, transient, as_array, is_checked, key)
        return kind

    return describe


def pack(record: Any) -> Any:
    """Return a record as maps, lists and plain values, for `dumps` or msgpack."""
    fields, options = _layout(_declared(record))
    values = [(each, _pack(each.hint, getattr(record, each.name))) for each in fields]
    unknown = getattr(record, "_unknown", ())
    if not options.as_array:
        return {each.key: value for each, value in values if value != each.default} | dict(unknown)
    while values and not unknown and values[-1][1] == values[-1][0].default:
        values.pop()
    return [*(value for _, value in values), *unknown]


def unpack[R](kind: type[R], data: Any) -> R:
    """Return the record, or the list or dict of records. Raises ValueError if `data` is damaged."""
    try:
        found: R = _unpack(kind, data, is_checked=False)
    except (TypeError, LookupError, AttributeError, OverflowError, InvalidArgument) as error:
        raise ValueError(f"it has unexpected fields: {error}") from error
    return found


def dumps(document: Any, indent: int | None = None, *, sort_keys: bool = False) -> bytes:
    """Return JSON that has bytes in hex, and the messages' templates if `document` is a map."""
    text = json.dumps(document, indent=indent, default=bytes.hex, sort_keys=sort_keys)
    if isinstance(document, dict) and (codes := templates_in(document)):
        first = min(document) if sort_keys else next(iter(document))
        # 0.6.0 finds the codes only under a duplicate of the first name, not in CODES_MEMBER.
        text = f"{json.dumps({first: codes})[:-1]}, {text[1:]}"
    return text.encode()


def loads(content: bytes | str) -> Any:
    """Read the result of `dumps`. Raises ValueError."""
    document = json.loads(content, object_pairs_hook=json_members)
    if isinstance(document, dict) and CODES_MEMBER in document:
        codes = document.pop(CODES_MEMBER)
        return with_templates(document, codes)
    return document


def _is_record(hint: Any) -> bool:
    return isinstance(hint, type) and (dataclasses.is_dataclass(hint) or hasattr(hint, "_fields"))


def _declared(record: Any) -> Any:
    """Return a record's class, and not the subclass that holds its unknown fields."""
    return type(record).__base__ if hasattr(record, "_unknown") else type(record)


@cache
def _layout(kind: Any) -> tuple[list[_Field], _Options]:
    options, hints = getattr(kind, "_stored", _Options()), get_type_hints(kind)
    if options.as_array is None:
        options = options._replace(as_array=issubclass(kind, tuple))
    if issubclass(kind, tuple):
        defaults = dict.fromkeys(hints, dataclasses.MISSING) | vars(kind)["_field_defaults"]
    else:
        defaults = {
            each.name: each.default_factory() if callable(each.default_factory) else each.default
            for each in dataclasses.fields(kind)
        }
    fields = []
    for name, default in defaults.items():
        if name not in options.transient.split():
            is_required = default is dataclasses.MISSING
            is_always = is_required or name in options.always_written.split()
            packed = _ALWAYS if is_always else _pack(hints[name], default)
            fields.append(_Field(name, options.key(name), hints[name], packed, is_required))
    return fields, options


def _plain(hint: Any) -> Any:
    """Return the type without `| None`, and without the name that `NewType` gave it."""
    if get_origin(hint) is UnionType:
        kinds = [each for each in get_args(hint) if each is not NoneType]
        hint = kinds[0] if len(kinds) == 1 else Any
    return getattr(hint, "__supertype__", hint)


def _typed(hint: Any, items: Any) -> Iterable[tuple[Any, Any]]:
    """Pair the items of a list or a tuple with their types."""
    if not isinstance(items, list | tuple):
        raise TypeError("a list is something else")
    kinds = get_args(hint)
    is_uniform = get_origin(hint) is list or kinds[-1] is ...
    return zip(kinds[:1] * len(items) if is_uniform else kinds, items, strict=True)


def _pack(hint: Any, value: Any) -> Any:
    hint = _plain(hint)
    if value is None or isinstance(value, Enum):
        return getattr(value, "value", None)
    if _is_record(hint):
        return value.pack() if hasattr(hint, "unpack") else pack(value)
    if get_origin(hint) in (dict, Mapping):
        return {key: _pack(get_args(hint)[1], each) for key, each in value.items()}
    if get_origin(hint) in (list, tuple):
        return [_pack(*each) for each in _typed(hint, value)]
    return value


def _unpack(hint: Any, data: Any, is_checked: bool) -> Any:
    if data is None and get_origin(hint) is UnionType:
        return None
    hint = _plain(hint)
    if _is_record(hint):
        return hint.unpack(data) if hasattr(hint, "unpack") else _record(hint, data)
    if get_origin(hint) in (dict, Mapping):
        return {key: _unpack(get_args(hint)[1], each, is_checked) for key, each in data.items()}
    if get_origin(hint) in (list, tuple):
        return get_origin(hint)(_unpack(*each, is_checked) for each in _typed(hint, data))
    if isinstance(hint, type) and issubclass(hint, Enum):
        return hint(data)
    if hint is bytes and not isinstance(data, bytes):
        return bytes.fromhex(data)
    if hint is float:
        return float(data)
    found = str if isinstance(data, str) else type(data)
    if is_checked and hint in (str, int, bool) and found is not hint:
        raise TypeError(f"a {found.__name__} stands for a {hint.__name__}")
    return data


def _record(kind: Any, data: Any) -> Any:
    fields, options = _layout(kind)
    keys = [each.key for each in fields]
    unknown: object
    if isinstance(data, list | tuple) != options.as_array:
        raise TypeError(f"this is no {kind.__name__}")
    if isinstance(data, list | tuple):
        unknown, data = data[len(keys) :], dict(zip(keys, data, strict=False))
    else:
        known = {*keys, *options.transient.split()}
        unknown = {key: value for key, value in data.items() if key not in known}
    values = {
        each.name: _unpack(each.hint, data[each.key], options.is_checked)
        for each in fields
        if each.key in data or each.is_required
    }
    return (_holding(kind, unknown) if unknown else kind)(**values)


def _holding(kind: Any, unknown: Any) -> Any:
    """Return a subclass of a record's class that holds these unknown fields."""

    def is_equal(self: Any, other: Any) -> bool:
        names = [each.name for each in dataclasses.fields(kind) if each.compare]
        return isinstance(other, kind) and all(getattr(self, n) == getattr(other, n) for n in names)

    equality = {} if issubclass(kind, tuple) else {"__eq__": is_equal, "__hash__": kind.__hash__}
    return type(kind.__name__, (kind,), {"__slots__": (), "_unknown": unknown, **equality})
