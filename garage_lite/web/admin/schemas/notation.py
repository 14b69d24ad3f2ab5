"""JSON Schema from one line a member: what it is, and what it means.

    "string; Its id"              "integer|null; ..."       "date-time|null; ..."
    "string[]; ..."               "KeyPerm; ..."            "boolean{}; ..." (an object of those)

A name with a capital letter is another schema; a member whose name ends in "?" may be left out.
Pure.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

Schema = dict[str, Any]

_PLAIN: Final[dict[str, Schema]] = {
    "string": {"type": "string"},
    "boolean": {"type": "boolean"},
    "integer": {"type": "integer", "format": "int64", "minimum": 0},
    "signed": {"type": "integer", "format": "int64"},
    "number": {"type": "number"},
    "date-time": {"type": "string", "format": "date-time"},
    "null": {"type": "null"},
}


def object_schema(about: str, members: Mapping[str, str]) -> Schema:
    """An object with these members."""
    schema: Schema = {"type": "object", "description": about}
    required = [name for name in members if not name.endswith("?")]
    if required:
        schema["required"] = required
    schema["properties"] = {name.removesuffix("?"): member(text) for name, text in members.items()}
    return schema


def member(text: str) -> Schema:
    """The schema of `type; description`."""
    kind, _, about = text.partition("; ")
    return {**type_schema(kind), "description": about}


def type_schema(kind: str) -> Schema:
    if kind.endswith("|null"):
        return _or_null(type_schema(kind.removesuffix("|null")))
    if kind.endswith("[]"):
        return {"type": "array", "items": type_schema(kind[:-2])}
    if kind.endswith("{}"):
        return {"type": "object", "additionalProperties": type_schema(kind[:-2])}
    if kind[0].isupper():
        return {"$ref": f"#/components/schemas/{kind}"}
    return dict(_PLAIN[kind])


def _or_null(schema: Schema) -> Schema:
    if "$ref" in schema:
        return {"oneOf": [{"type": "null"}, schema]}
    return {**schema, "type": [schema["type"], "null"]}
