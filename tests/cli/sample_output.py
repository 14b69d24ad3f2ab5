"""Sample values and rendering for the tests of command output."""

from __future__ import annotations

import textwrap
from typing import Any

from tests.cli.conftest import FakeNode


def alone(node: FakeNode, answer: Any) -> dict[str, Any]:
    return {"success": {node.id: answer}, "error": {}}


BUCKET_ID = "3396db51a7484ee6c96f5d8c1da67646ccb7d1e7c4d9864631dedf72b95d644c"
KEY_ID = "GK1ec093e651e2bd46eee1391c"
CREATED = "2026-11-30T23:46:50.354Z"


def text(block: str) -> str:
    """Dedent a golden text and remove the `|` that marks the end of lines with trailing spaces."""
    return textwrap.dedent(block).lstrip("\n").replace("|\n", "\n")
