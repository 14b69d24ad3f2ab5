"""Fixtures shared by the tests of all HTTP services."""

import pytest

from garage_lite.web.http import internals


@pytest.fixture(params=["fast", "fallback"])
def http_handler(request, monkeypatch):
    """Run the test with the fast path, and again with aiohttp's plain handler."""
    if request.param == "fallback":
        monkeypatch.setattr(internals, "are_usable", lambda: False)
    return request.param
