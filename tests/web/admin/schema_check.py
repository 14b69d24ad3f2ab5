"""Validates JSON values against the schemas of the OpenAPI document.

It supports only the JSON Schema keywords that the document uses. It is stricter than JSON Schema:
an undeclared member is an error.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any

_TYPES: dict[str, tuple[type, ...]] = {
    "array": (list,),
    "boolean": (bool,),
    "integer": (int,),
    "null": (type(None),),
    "number": (int, float),
    "object": (dict,),
    "string": (str,),
}
_WORDS = {
    *("type", "format", "minimum", "description", "required", "properties", "items", "enum"),
    *("additionalProperties", "oneOf", "$ref"),
}


class Checker:
    def __init__(self, document: dict[str, Any]) -> None:
        self._schemas = document["components"]["schemas"]

    def faults(self, value: Any, schema: dict[str, Any], where: str = "") -> list[str]:
        """Return the validation errors of `value`. The list is empty if it is valid."""
        unknown = set(schema) - _WORDS
        assert not unknown, f"this checker does not know {unknown}"
        if "$ref" in schema:
            return self.faults(value, self.resolved(schema), where)
        if "oneOf" in schema:
            tried = [self.faults(value, each, where) for each in schema["oneOf"]]
            good = [found for found in tried if not found]
            return [] if len(good) == 1 else [f"{where}: none or several of {tried}"]
        if "enum" in schema and value not in schema["enum"]:
            return [f"{where}: {value!r} is not one of {schema['enum']}"]
        return self._of_type(value, schema, where)

    def resolved(self, schema: dict[str, Any]) -> dict[str, Any]:
        found: dict[str, Any] = self._schemas[schema["$ref"].rpartition("/")[2]]
        return found

    def _of_type(self, value: Any, schema: dict[str, Any], where: str) -> list[str]:
        kinds = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
        fits = any(isinstance(value, _TYPES[kind]) for kind in kinds)
        if not fits or (isinstance(value, bool) and "boolean" not in kinds):
            return [f"{where}: {value!r} is no {' or '.join(kinds)}"]
        if isinstance(value, list):
            return [
                fault
                for index, each in enumerate(value)
                for fault in self.faults(each, schema["items"], f"{where}[{index}]")
            ]
        if isinstance(value, dict):
            return self._of_object(value, schema, where)
        if isinstance(value, int) and value < schema.get("minimum", value):
            return [f"{where}: {value} is too small"]
        if isinstance(value, str) and schema.get("format") == "date-time":
            assert datetime.fromisoformat(value).tzinfo is not None
        return []

    def _of_object(self, value: dict[str, Any], schema: dict[str, Any], where: str) -> list[str]:
        faults = [f"{where}: lacks {n}" for n in schema.get("required", ()) if n not in value]
        known, more = schema.get("properties", {}), schema.get("additionalProperties")
        for name, each in value.items():
            inner = known.get(name, more)
            if inner is None:
                faults.append(f"{where}.{name}: not described")
            else:
                faults += self.faults(each, inner, f"{where}.{name}")
        return faults

    def example(self, schema: dict[str, Any], depth: int = 4) -> Any:
        """Return an example value that has every member of the schema."""
        if "$ref" in schema:
            return self.example(self.resolved(schema), depth)
        if "oneOf" in schema:
            return self.example(schema["oneOf"][-1], depth)
        if "enum" in schema:
            return schema["enum"][0]
        kind = schema["type"] if isinstance(schema["type"], str) else schema["type"][0]
        if kind == "object":
            members = schema.get("properties", {}) if depth else {}
            return {name: self.example(each, depth - 1) for name, each in members.items()}
        if kind == "array":
            return [self.example(schema["items"], depth - 1)]
        if schema.get("format") == "date-time":
            return "2030-01-01T00:00:00Z"
        return {"string": "text", "boolean": True, "integer": 7, "number": 1.5}[kind]
