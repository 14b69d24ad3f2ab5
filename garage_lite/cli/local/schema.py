"""The `admin-api-schema` command, which prints the Admin API's OpenAPI document without a node."""

from __future__ import annotations

import json

from garage_lite.cli.shell.context import Context
from garage_lite.web.admin.openapi import document


def print_schema(context: Context) -> None:
    schema = document()
    context.json.show(schema)
    print(json.dumps(schema, indent=2))
