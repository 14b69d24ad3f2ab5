"""The `mirror` commands and operations, with two real nodes and a proxy that injects faults."""

import asyncio
import json
import os
import re
import subprocess
import sys
import urllib.request
from contextlib import ExitStack

import pytest

from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.system import SystemClock
from tests.services.transfer import proxy as faults
from tests.services.transfer.mirror_pair import contents
from tests.services.transfer.provider_mocks import session
from tests.services.transfer.proxy import ALWAYS, FaultyProxy
from tests.support.process import PROGRAM, NodeProcess
from tests.support.waiting import until_async
from tests.web.admin.checked_calls import CHECKER, of

PART = b"p" * 5 * 1024 * 1024


@pytest.fixture
def nodes(tmp_path):
    with ExitStack() as stack:
        pair = []
        for name in ("here", "there"):
            (tmp_path / name).mkdir()
            pair.append(node := NodeProcess(tmp_path / name))
            stack.callback(node.kill)
            node.start()
            node.lay_out()
            node.key = node.create_key(name)
        yield pair


def client(node):
    return S3Client(
        Endpoint(node.endpoint, node.key.access_key, node.key.secret_key), SystemClock()
    )


async def cli(node, line, key=None):
    """Return the exit code and all output."""
    environ = dict(os.environ)
    if key is not None:
        environ |= {"MIRROR_ACCESS_KEY_ID": key.access_key}
        environ |= {"MIRROR_SECRET_ACCESS_KEY": key.secret_key}
    words = [*PROGRAM, "-c", str(node.config), *line.split()]
    done = await asyncio.to_thread(
        subprocess.run, words, env=environ, input="", capture_output=True, text=True, timeout=300
    )
    return done.returncode, done.stdout + done.stderr


async def fetch(node, path, body=None):
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.admin_port}{path}",
        None if body is None else json.dumps(body).encode(),
        {"Authorization": "Bearer admin-token-of-a-test"},
    )

    def send():
        with urllib.request.urlopen(request, timeout=120) as response:
            return response.read().decode()

    return await asyncio.to_thread(send)


async def admin(node, name, body=None):
    answer = json.loads(await fetch(node, f"/v2/{name}", body))
    schema = of(name)["responses"]["200"]["content"]["application/json"]["schema"]
    assert CHECKER.faults(answer, schema, name) == []
    return answer


async def test_a_mirror_survives_a_kill_raises_an_alert_and_is_removed(nodes, monkeypatch):
    here, there = nodes
    async with client(here) as local, client(there) as remote, FaultyProxy(there.s3_port) as proxy:
        await local.create_bucket("photos")
        await local.put("photos", "small", b"content", 7, {})
        upload = await local.create_upload("photos", "large", {})
        etags = [
            await local.put_part("photos", "large", upload, n, PART, len(PART)) for n in (1, 2)
        ]
        await local.complete_upload("photos", "large", upload, etags)
        for line, key, message in [
            (f"photos {proxy.url}", None, "MIRROR_SECRET_ACCESS_KEY"),
            (f"photos {proxy.url} --every soon", there.key, "is not a duration"),
            (f"photos {proxy.url}", here.key, "access key"),
            (f"photos http://localhost:{here.s3_port}", here.key, "onto itself"),
        ]:
            code, output = await cli(here, f"mirror add {line}", key)
            assert code == 1 and message in output
        assert await admin(here, "ListMirrors") == {"mirrors": [], "damaged": []}

        monkeypatch.setenv("MIRROR_SESSION_TOKEN", "temporary")
        stalled = proxy.inject(faults.stall, target="partNumber=2", times=ALWAYS)
        code, shown = await cli(here, f"mirror add photos {proxy.url}/copy --every 1d", there.key)
        assert code == 0, shown
        await until_async(lambda: stalled.hits)
        assert (await admin(here, "ListMirrors"))["mirrors"][0]["progress"] is not None
        here.kill()
        proxy.heal()
        required = proxy.inject(session("temporary"), times=ALWAYS)
        await asyncio.to_thread(here.start)
        code, output = await cli(here, "mirror run photos")
        assert code == 0 and re.search(r"Unchanged: +[012]\n", output), output
        code, output = await cli(here, "mirror run photos --json")
        assert code == 0 and json.loads(output)["lastRun"]["counts"]["unchanged"] == 2
        assert await contents(remote, "copy") == await contents(local, "photos")
        assert [each async for each in remote.list_uploads("copy")] == []
        assert 'garage_lite_mirror_behind{mirror="photos"} 0' in await fetch(here, "/metrics")

        required.fault = session("")
        permanent = {"accessKeyId": there.key.access_key, "secretAccessKey": there.key.secret_key}
        await admin(here, "UpdateMirror", {"name": "photos", **permanent})
        required.fault = faults.s3_error(403, "AccessDenied")

        async def is_behind_after_a_run():
            return (await admin(here, "StartMirror", {"name": "photos"}))["isBehind"]

        await until_async(is_behind_after_a_run)
        assert 'garage_lite_mirror_behind{mirror="photos"} 1' in await fetch(here, "/metrics")
        assert "mirror_behind" in await fetch(here, "/v2/ListClusterTroubles")
        code, output = await cli(here, "mirror status")
        assert code == 1 and "behind" in output and "denies access" in output

        assert (await cli(here, "mirror set photos --pause --bandwidth 1.5MB"))[0] == 0
        code, output = await cli(here, "mirror status photos --json")
        assert code == 0 and json.JSONDecoder().raw_decode(output)[0]["bandwidth"] == "1500K"
        code, output = await cli(here, "mirror status photos")
        assert code == 0 and "paused" in output and "1500K" in output
        shown += output + json.dumps(await admin(here, "UpdateMirror", {"name": "photos"}))
        assert there.key.secret_key not in shown + here.log.read_text()
        assert (await cli(here, "mirror remove photos"))[0] == 1
        assert (await cli(here, "mirror remove --yes photos"))[0] == 0
        assert list((here.directory / "meta/mirrors").iterdir()) == []
        assert len(await contents(remote, "copy")) == 2
    await asyncio.to_thread(here.stop)


def test_a_node_without_mirrors_does_not_load_them():
    code = "import sys, garage_lite.server.main; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    ours = [name.rpartition(".")[2] for name in loaded if ".transfer.mirror." in name]
    assert ours == ["operations"]
    assert "garage_lite.services.transfer.client" not in loaded
