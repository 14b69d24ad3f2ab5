"""A compact notation for JSON Schema, with one "type; description" string per member.

    "string; Its id"              "integer|null; ..."       "date-time|null; ..."
    "string[]; ..."               "KeyPerm; ..."            "boolean{}; ..." (a map of booleans)

A capitalized type refers to another schema. A member whose name ends in "?" is optional. This
module does no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

Schema = dict[str, Any]

_PRIMITIVES: Final[dict[str, Schema]] = {
    "string": {"type": "string"},
    "boolean": {"type": "boolean"},
    "integer": {"type": "integer", "format": "int64", "minimum": 0},
    "signed": {"type": "integer", "format": "int64"},
    "number": {"type": "number"},
    "date-time": {"type": "string", "format": "date-time"},
    "null": {"type": "null"},
}


def object_schema(description: str, members: Mapping[str, str]) -> Schema:
    """Return the schema of an object with these members."""
    schema: Schema = {"type": "object", "description": description}
    required = [name for name in members if not name.endswith("?")]
    if required:
        schema["required"] = required
    schema["properties"] = {name.removesuffix("?"): member(text) for name, text in members.items()}
    return schema


def member(text: str) -> Schema:
    """Return the schema for a `type; description` string."""
    kind, _, description = text.partition("; ")
    return {**type_schema(kind), "description": description}


def type_schema(kind: str) -> Schema:
    if kind.endswith("|null"):
        return _or_null(type_schema(kind.removesuffix("|null")))
    if kind.endswith("[]"):
        return {"type": "array", "items": type_schema(kind[:-2])}
    if kind.endswith("{}"):
        return {"type": "object", "additionalProperties": type_schema(kind[:-2])}
    if kind[0].isupper():
        return {"$ref": f"#/components/schemas/{kind}"}
    return dict(_PRIMITIVES[kind])


def _or_null(schema: Schema) -> Schema:
    if "$ref" in schema:
        return {"oneOf": [{"type": "null"}, schema]}
    return {**schema, "type": [schema["type"], "null"]}
