"""Generates the OpenAPI document from the types in garage_lite/web/admin/api/.

It reads their source, because the descriptions are docstrings and an alias has its name only there.
`python -m tests.support.reference` writes the file.
"""

from __future__ import annotations

import ast
import functools
import json
import re
from pathlib import Path

from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin import api
from garage_lite.web.admin.protocol.operation import Body

SOURCE = Path(api.__file__).parent
_PLAIN = {
    "str": {"type": "string"},
    "bool": {"type": "boolean"},
    "int": {"type": "integer", "format": "int64"},
    "float": {"type": "number"},
    "Count": {"type": "integer", "format": "int64", "minimum": 0},
    "DateTime": {"type": "string", "format": "date-time"},
    "object": {},
    "None": {"type": "null"},
}


def _described(body):
    """Yield each statement with the docstring that follows it, or None."""
    for statement, following in zip(body, [*body[1:], None], strict=True):
        has_text = isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant)
        yield statement, following.value.value if has_text else None


def _line(text):
    return " ".join(text.split())


def _name(node):
    """Return the last word of `Name` or `module.Name`."""
    return ast.unparse(node).rpartition(".")[2]


def _arguments(node):
    return node.slice.elts if isinstance(node.slice, ast.Tuple) else [node.slice]


def _union(node):
    return [*_union(node.left), *_union(node.right)] if isinstance(node, ast.BinOp) else [node]


class Types:
    """Converts annotations to JSON schemas, and collects the named schemas that they refer to."""

    def __init__(self):
        self.schemas = {}
        self._definitions = {}
        for path in sorted(set(SOURCE.glob("*.py")) - {SOURCE / "ops.py", SOURCE / "__init__.py"}):
            for statement, text in _described(ast.parse(path.read_text()).body):
                if isinstance(statement, ast.ClassDef):
                    self._define(statement.name, statement, ast.get_docstring(statement))
                elif isinstance(statement, ast.Assign):
                    self._define(statement.targets[0].id, statement.value, text)

    def _define(self, name, node, text):
        assert name not in self._definitions, f"two types are named {name}"
        self._definitions[name] = node, text

    def schema(self, node):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            return self.schema(ast.parse(node.value, mode="eval").body)
        if isinstance(node, ast.BinOp):
            return self._one_of([self.schema(each) for each in _union(node)])
        if isinstance(node, ast.Subscript):
            return self._generic(_name(node.value), _arguments(node))
        return dict(_PLAIN[_name(node)]) if _name(node) in _PLAIN else self.reference(_name(node))

    def _generic(self, origin, arguments):
        if origin == "list":
            return {"type": "array", "items": self.schema(arguments[0])}
        if origin == "dict" and _name(arguments[1]) == "object":
            return {"type": "object"}
        if origin == "dict":
            return {"type": "object", "additionalProperties": self.schema(arguments[1])}
        if origin == "Literal":
            return {"type": "string", "enum": [each.value for each in arguments]}
        assert origin in ("Annotated", "NotRequired", "Required"), origin
        calls = [each for each in arguments[1:] if isinstance(each, ast.Call)]
        keywords = {word.arg: ast.literal_eval(word.value) for c in calls for word in c.keywords}
        return self.schema(arguments[0]) | keywords

    @staticmethod
    def _one_of(choices):
        if any("$ref" in each or "enum" in each for each in choices):
            return {"oneOf": sorted(choices, key=lambda each: each != _PLAIN["None"])}
        merged = {word: value for each in choices for word, value in each.items()}
        return merged | {"type": [each["type"] for each in choices]}

    def reference(self, name):
        if name not in self.schemas:
            self.schemas[name] = {}  # A type may refer to itself.
            node, text = self._definitions[name]
            assert text, f"{name} has no docstring"
            found = self._object(name) if isinstance(node, ast.ClassDef) else self.schema(node)
            self.schemas[name] = {"description": _line(text), **found}
        return {"$ref": f"#/components/schemas/{name}"}

    def _object(self, name):
        fields = self.fields(name)
        required = [field for field, (_, is_required) in fields.items() if is_required]
        return {
            "type": "object",
            **({"required": required} if required else {}),
            "properties": {field: schema for field, (schema, _) in fields.items()},
        }

    def fields(self, name):
        """Return the schema of each field of a TypedDict, and whether the field is required."""
        node, _ = self._definitions[name]
        if isinstance(node, ast.Name):
            return self.fields(node.id)
        found = {}
        if isinstance(node, ast.Call):  # The only way to give a field the name of a keyword.
            keys, values = node.args[1].keys, node.args[1].values
            own = [(key.value, value, None) for key, value in zip(keys, values, strict=True)]
        else:
            for base in node.bases:
                found |= {} if _name(base) == "TypedDict" else self.fields(_name(base))
            members = [each for each in _described(node.body) if isinstance(each[0], ast.AnnAssign)]
            own = [(each.target.id, each.annotation, text) for each, text in members]
        is_total = not any(word.arg == "total" and not word.value.value for word in node.keywords)
        for field, annotation, text in own:
            outer = _name(annotation.value) if isinstance(annotation, ast.Subscript) else ""
            schema = self.schema(annotation) | ({"description": _line(text)} if text else {})
            assert "description" in schema, f"{name}.{field} has no docstring"
            found[field] = schema, outer == "Required" or (is_total and outer != "NotRequired")
        return found

    def multi_response(self, operation, node):
        """Return the schema of `MultiResponse[node]`, under the name that Garage gives it."""
        name = f"MultiResponse_Local{operation}Response"
        members = _described(self._definitions["MultiResponse"][0].body)
        texts = {each.target.id: text for each, text in members if isinstance(each, ast.AnnAssign)}
        values = {"success": self.schema(node), "error": _PLAIN["str"]}
        self.schemas[name] = {
            "description": f"The responses of the selected nodes to {operation}.",
            "type": "object",
            "required": list(texts),
            "properties": {
                field: {
                    "type": "object",
                    "additionalProperties": values[field],
                    "description": text,
                }
                for field, text in texts.items()
            },
        }
        return {"$ref": f"#/components/schemas/{name}"}


def _content(description, schema, media_type="application/json"):
    return {"description": description, "content": {media_type: {"schema": schema}}}


def _parameter(name, schema, is_required):
    plain = {word: value for word, value in schema.items() if word != "description"}
    about = {"required": is_required, "description": schema["description"]}
    return {"name": name, "in": "query", **about, "schema": plain}


def _request(types, declared, node):
    """Return the `parameters` and the `requestBody` of an operation."""
    query, body, is_required = [], None, False
    if declared.per_node:
        node_id, _ = types.fields("NodeSelection")["node"]
        query = [_parameter("node", node_id, True) | {"example": "self"}]
    if declared.query and not declared.per_node:
        fields = types.fields(_name(node))
        query = [_parameter(name, *fields[name]) for name in declared.query]
        if declared.body is Body.MEMBER:
            body, is_required = fields["body"]
            del body["description"]
    elif declared.body is not Body.NONE:
        body = types.schema(node)
        is_required = "$ref" not in body or any(r for _, r in types.fields(_name(node)).values())
    found = {"parameters": query} if query else {}
    if body is not None:
        content = {"application/json": {"schema": body}}
        found["requestBody"] = {"required": is_required, "content": content}
    return found


def _operations(types):
    text = (SOURCE / "ops.py").read_text()
    headings = {
        number: found[1]
        for number, line in enumerate(text.splitlines(), 1)
        if (found := re.fullmatch("# --- (.+)", line))
    }
    failed = _content("The request was rejected or failed", types.reference("ErrorResponse"))
    for statement, about in _described(ast.parse(text).body):
        if not isinstance(statement, ast.AnnAssign):
            continue
        name, (request, response) = statement.target.id, _arguments(statement.annotation)
        declared = OPERATIONS[name]
        summary, _, more = about.partition("\n\n")
        schema = (
            types.multi_response(name, response) if declared.per_node else types.schema(response)
        )
        described = {
            "tags": [headings[max(line for line in headings if line < statement.lineno)]],
            "summary": _line(summary),
            **({"description": _line(more)} if more else {}),
            "operationId": name,
            **_request(types, declared, request),
            "responses": {"200": _content("Success", schema), "default": failed},
        }
        yield f"/v2/{name}", {declared.method.lower(): described}


def _special_endpoints(types):
    """Describe the paths that are not operations, because they respond with text."""

    def endpoint(name, summary, responses, **more):
        texts = {
            code: _content(text, _PLAIN["str"], "text/plain") for code, text in responses.items()
        }
        if len(texts) == 1:
            texts["default"] = _content(
                "The request was rejected", types.reference("ErrorResponse")
            )
        described = {"tags": ["Special endpoints"], "summary": summary, "operationId": name}
        return {"get": {**described, "security": [{}], **more, "responses": texts}}

    return {
        "/check": endpoint(
            "CheckDomain",
            "Check whether a domain is served by this cluster",
            {"200": "The domain is served"},
            parameters=[_parameter("domain", _PLAIN["str"] | {"description": "Domain name"}, True)],
        ),
        "/health": endpoint(
            "Health",
            "Check whether the cluster can serve reads and writes",
            {"200": "The cluster can serve reads and writes", "503": "Reads and writes may fail"},
        ),
        "/metrics": endpoint(
            "Metrics",
            "Get Prometheus metrics; the configuration may require a token",
            {"200": "Metrics in the Prometheus text format"},
            security=[{}, {"bearerAuth": []}],
        ),
    }


@functools.cache
def document():
    types = Types()
    paths = _special_endpoints(types) | dict(sorted(_operations(types)))
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Garage Lite administration API",
            "description": "The Admin API of Garage 2.5, as Garage Lite serves it.",
            "license": {"name": "AGPL-3.0-or-later", "identifier": "AGPL-3.0-or-later"},
        },
        "servers": [{"url": "/", "description": "The node that serves this document"}],
        "security": [{"bearerAuth": []}],
        "paths": paths,
        "components": {
            "schemas": dict(sorted(types.schemas.items())),
            "securitySchemes": {"bearerAuth": {"type": "http", "scheme": "bearer"}},
        },
    }


def text():
    return json.dumps(document(), indent=2, ensure_ascii=False) + "\n"
