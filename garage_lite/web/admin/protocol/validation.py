"""Checks the JSON of a request against its type in api/.

Unknown fields and fields of the wrong type are rejected, because silently ignoring a misspelled
`neverExpire` would cause a surprise later. A null field counts as absent. This module must not know
what the fields are used for.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    NotRequired,
    Required,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)
lazy import difflib

from garage_lite.core.text.message import joined, said, with_code
from garage_lite.web.admin.api.common import NOT_NEGATIVE, UNCHECKED
from garage_lite.web.admin.protocol.errors import Malformed

NUMBER_MAX: Final = 2**63 - 1
TEXT_CHARS_MAX: Final = 64 * 1024
UNKNOWN_FIELDS_MAX: Final = 100
"""An object with more unknown fields than this is refused, without a search for misspellings."""
TYPO_SIMILARITY: Final = 0.75
"""Similarity to a missing field from which an unknown one counts as a typo, as `nmae` does."""

_FLAGS: Final = {"true": True, "false": False, "": False}


def validated(value: Any, kind: Any, what: str = "the request") -> Any:
    """Return a request without its null fields. Raises Malformed unless it has the type `kind`.

    A request that is null counts as empty. The type None stands for an object without fields.
    """
    if kind is None:
        _object(value, {}, frozenset(), what)
        return None
    if is_typeddict(kind):
        return _object(value, members(kind), kind.__required_keys__, what)
    return _checked([] if value is None else value, kind, what)


def from_query(value: Any, kind: Any) -> Any:
    """Convert the numbers and booleans that a query string gave as text. What can't be converted
    stays, for `validated` to refuse."""
    if not (isinstance(value, dict) and is_typeddict(kind)):
        return value
    converted = dict(value)
    for name, member in members(kind).items():
        if not isinstance(text := value.get(name), str):
            continue
        kinds = [each for each, _ in _alternatives(member)]
        if bool in kinds:
            converted[name] = _FLAGS.get(text, text)
        elif int in kinds and not text:
            converted[name] = None
        elif int in kinds and text.isascii() and text.isdecimal() and len(text) < 19:
            converted[name] = int(text)
    return converted


def without_extra_fields(value: Any, kind: Any, removed: list[str]) -> Any:
    """Return a request without the unknown fields that Garage would ignore, and add their names to
    `removed`. One that looks like a misspelling of a missing field stays, for `validated` to
    refuse."""
    for each, marks in _alternatives(kind):
        if UNCHECKED in marks:
            break
        if isinstance(value, list) and get_origin(each) is list:
            return [without_extra_fields(item, get_args(each)[0], removed) for item in value]
        if isinstance(value, dict) and is_typeddict(each):
            return _without_extra_members(value, members(each), removed)
        if value == [] and is_typeddict(each):
            return {}  # PHP writes an empty object in this way.
    return value


def _without_extra_members(
    value: dict[str, Any], known: Mapping[str, Any], removed: list[str]
) -> dict[str, Any]:
    if len(value.keys() - known.keys()) > UNKNOWN_FIELDS_MAX:
        return value
    kept = {}
    for name, member in value.items():
        if name in known:
            kept[name] = without_extra_fields(member, known[name], removed)
        elif _intended(name, known, value):
            kept[name] = member
        else:
            removed.append(name)
    return kept


@cache
def members(kind: Any) -> Mapping[str, Any]:
    """Return the type of each field of a TypedDict."""
    return get_type_hints(kind, include_extras=True)


def _intended(name: str, known: Mapping[str, Any], given: Mapping[str, Any]) -> str | None:
    """Return the missing field that `name` resembles more than any other, if there is one."""
    names = {each.lower(): each for each in known}
    simple = name[:64].lower().replace("_", "").replace("-", "")
    close = difflib.get_close_matches(simple, names, n=1, cutoff=TYPO_SIMILARITY)
    return names[close[0]] if close and given.get(names[close[0]]) is None else None


def _object(
    value: Any, known: Mapping[str, Any], required: frozenset[str], what: str
) -> dict[str, Any]:
    if value is not None and not isinstance(value, dict):
        raise Malformed(said(t"{what} must be a JSON object"))
    given = {name: each for name, each in (value or {}).items() if each is not None}
    checked = {}
    for name, kind in known.items():
        if name in given:
            checked[name] = _checked(given[name], kind, name)
        elif name in required and not any(each is NoneType for each, _ in _alternatives(kind)):
            raise Malformed(f"{what} is missing the field `{name}`")
        elif name in required:
            checked[name] = None
    if unknown := sorted(str(name)[:64] for name in given.keys() - known.keys()):
        meant = len(unknown) == 1 and _intended(unknown[0], known, given)
        hint = f" (did you mean `{meant}`?)" if meant else ""
        names = ", ".join(unknown[:UNKNOWN_FIELDS_MAX])
        text = said(t"{what} has unknown fields: {names}{hint}")
        raise Malformed(with_code(text, "request.unknown_fields"))
    return checked


def _alternatives(kind: Any, marks: tuple[Any, ...] = ()) -> Iterator[tuple[Any, tuple[Any, ...]]]:
    """Yield each member of a union, or the type itself, with its annotations."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        yield from _alternatives(arguments[0], marks + arguments[1:])
    elif origin in (UnionType, NotRequired, Required):
        for each in arguments:
            yield from _alternatives(each, marks)
    else:
        yield kind, marks


def _checked(value: Any, kind: Any, name: str) -> Any:
    """Return the checked value of the field `name`. Raises Malformed."""
    choices = [(each, marks) for each, marks in _alternatives(kind) if each is not NoneType]
    for each, marks in choices:
        if UNCHECKED in marks and _has_surrogate(value):
            raise Malformed(f"the field `{name}` must be in valid Unicode")
        if UNCHECKED in marks or each is object:
            return value
        if is_typeddict(each) and (isinstance(value, dict) or len(choices) == 1):
            return _object(value, members(each), each.__required_keys__, name)
        with suppress(_WrongType):
            return _matching(value, each, marks, name)
    wanted = joined((_description(each, marks) for each, marks in choices), " or ")
    subject = name if " " in name else said(t"the field `{name}`")
    raise Malformed(said(t"{subject} must be {wanted}"))


def _has_surrogate(value: Any) -> bool:
    """Return whether any string in a JSON value has a lone surrogate, which can't be encoded."""
    unvisited = [value]
    while unvisited:
        match unvisited.pop():
            case str(text) if any("\ud800" <= char <= "\udfff" for char in text):
                return True
            case dict(entries):
                unvisited += [*entries, *entries.values()]
            case list(items):
                unvisited += items
    return False


class _WrongType(Exception):
    """A value does not have one of the types that its field allows."""


def _matching(value: Any, kind: Any, marks: tuple[Any, ...], name: str) -> Any:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is list and isinstance(value, list):
        if arguments[0] is str and not all(isinstance(each, str) for each in value):
            raise _WrongType
        return [_checked(each, arguments[0], name) for each in value]
    if origin is dict and isinstance(value, dict):
        return {
            _checked(key, str, name): _checked(each, arguments[1], name)
            for key, each in value.items()
        }
    if kind is str and isinstance(value, str):
        if len(value) > TEXT_CHARS_MAX or _has_surrogate(value):
            raise Malformed(
                f"the field `{name}` must be a string of reasonable length, in valid Unicode"
            )
        return value
    if kind is int and type(value) is int:
        fits = (0 if NOT_NEGATIVE in marks else -NUMBER_MAX) <= value <= NUMBER_MAX
    elif origin is Literal:
        fits = value in arguments
    else:
        fits = type(value) is kind or (kind is float and type(value) is int)
    if not fits:
        raise _WrongType
    return value


def _description(kind: Any, marks: tuple[Any, ...]) -> str:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Literal:
        return "one of " * (len(arguments) > 1) + ", ".join(f'"{each}"' for each in arguments)
    if is_typeddict(kind) and (names := sorted(kind.__required_keys__)):
        return "{" + ", ".join(f'"{name}": ...' for name in names) + "}"
    if origin is list:
        return "a list of strings" if arguments[0] is str else "a list"
    if kind is int:
        in_range = said(t"a whole number from 0 to {NUMBER_MAX}")
        return in_range if NOT_NEGATIVE in marks else "a whole number"
    return {str: "a string", bool: "true or false", float: "a number"}.get(kind, "a JSON object")
