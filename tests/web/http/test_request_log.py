"""Tests which S3 requests are logged, and how a client that leaves is."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import patch

import pytest

from tests.support.waiting import until_async
from tests.web.world import S3World, request_bytes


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


async def test_a_client_that_leaves_before_the_response_is_no_error(tmp_path, caplog):
    caplog.set_level("INFO", "garage_lite.web.http.middleware")
    async with S3World(tmp_path) as w:
        await w.call("PUT", "/bucket")

        async def lose_the_client(*_, **__):
            for connection in w.server._web_server.connections:
                connection.transport.abort()
            raise ConnectionResetError

        wire = await w.wire()
        with patch.object(w.objects, "head", lose_the_client):
            await wire.send(
                request_bytes("HEAD", "/bucket/a", w.signer().sign("HEAD", "/bucket/a"))
            )
            await until_async(lambda: "HEAD /bucket/a" in caplog.text)
        wire.close()
        assert w.server.counts.errors.total == 0
    assert {record.levelname for record in caplog.records} == {"INFO"}
    assert caplog.messages[-1].endswith("client gone from 127.0.0.1")


async def test_only_a_valid_signature_is_a_use_of_a_key(tmp_path):
    async with S3World(tmp_path) as w:
        await w.call("GET", "/", key=replace(w.key, secret="wrong"))
        await w.raw("GET", request_bytes("GET", "/", {"host": w.host}))
        assert w.context.key_uses == {}
        before_us = w.clock.now_us()
        assert (await w.call("GET", "/none")).status == 404
        ((key_id, (time_us, address)),) = w.context.key_uses.items()
        assert (key_id, address) == (w.key.id, "127.0.0.1") and time_us >= before_us
