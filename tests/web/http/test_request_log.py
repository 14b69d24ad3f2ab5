"""Tests the setting that limits the request log to failed requests."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from tests.web.world import S3World


@pytest.mark.parametrize("log_requests", [True, False])
async def test_failed_requests_are_always_logged(tmp_path, caplog, log_requests):
    caplog.set_level("INFO", "garage_lite.web.http.middleware")
    async with S3World(tmp_path, log_requests=log_requests) as w:
        await w.call("PUT", "/bucket")
        await w.call("PUT", "/bucket/key", body=b"content")
        await w.call("GET", "/bucket/none")
        with patch.object(w.objects, "head", side_effect=RuntimeError("a bug")):
            await w.call("HEAD", "/bucket/key")
    assert ("PUT /bucket/key 200" in caplog.text) == log_requests
    assert "GET /bucket/none 404" in caplog.text
    assert "HEAD /bucket/key 500" in caplog.text
    assert "RuntimeError: a bug" in caplog.text
