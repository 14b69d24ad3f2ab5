"""Loads the OpenAPI document of the Admin API from static/openapi.json.

Every node serves the document for client generators. `python -m tests.support.reference` generates
the file from the types in api/, so that a node needs neither their source nor memory for them.
"""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any, Final

from garage_lite import __version__

PATHS: Final = ("/v2/openapi.json", "/garage-admin-v2.json")
"""The paths at which the document is served. The second is the name of Garage's file."""
FILE: Final = Path(__file__).parent / "static" / "openapi.json"


@cache
def document() -> dict[str, Any]:
    """Return the OpenAPI 3.1.0 document, with this release's version number.

    The first call reads the file. The result is cached, so the caller must not modify it.
    """
    loaded: dict[str, Any] = json.loads(FILE.read_bytes())
    loaded["info"]["version"] = f"v{__version__}"
    return loaded
