"""Admin API calls that are checked against the OpenAPI document."""

from __future__ import annotations

import json
from typing import Any

from garage_lite.web.admin.openapi import document
from tests.web.admin.conftest import HERE, Lone
from tests.web.admin.schema_check import Checker

CHECKER = Checker(document())


def of(name: str) -> dict[str, Any]:
    (shown,) = document()["paths"][f"/v2/{name}"].values()
    return dict(shown)


class Answers:
    """Calls operations and validates their responses against the document."""

    def __init__(self, lone: Lone) -> None:
        self._lone = lone
        self.asked: set[str] = set()

    async def do(self, name: str, parameters: Any = None) -> Any:
        answer = await self._lone.do(name, parameters)
        schema = of(name)["responses"]["200"]["content"]["application/json"]["schema"]
        assert CHECKER.faults(answer, schema, name) == []
        assert answer == json.loads(json.dumps(answer))
        self.asked.add(name)
        return answer

    async def here(self, name: str, body: Any = None) -> Any:
        answer = await self.do(name, {"node": "self", "body": body})
        assert answer["error"] == {}
        return answer["success"][HERE.hex()]
