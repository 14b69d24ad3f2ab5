"""Follows the manual's steps for replacing a disk, on real nodes."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shlex
import subprocess
import sys

import pytest

from tests.appliance.failing_box import Box
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.console_appliance import ConsoleAppliance
from tests.release.released_code import shared_tree
from tests.support.waiting import until

pytestmark = pytest.mark.tier("slow")


def run(node, *words):
    command = [sys.executable, "-m", "garage_lite", "-c", str(node.config), *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=200, cwd=node.directory)
    return done.returncode, done.stdout + done.stderr


def store_files(node):
    client, files = Client(node), {str(n): os.urandom(200_000) for n in range(8)}
    path = f"{client.bucket('photos')}/content"
    for key, content in files.items():
        assert client.call("PUT", path, content, key=key).status == 200
    return lambda: all(client.call("GET", path, key=k).body == files[k] for k in files)


@pytest.mark.parametrize("is_editable", [True, False])
def test_a_node_with_its_own_configuration(tmp_path, is_editable) -> None:
    node, old = ConsoleNode(tmp_path), tmp_path / "old"
    (tmp_path / "new disk").mkdir()
    node.config.write_text(re.sub(r"/(meta|data)\b", r"/old/\1", node.config.read_text()))
    node.config.chmod(0o600 if is_editable else 0o400)

    def follow_advice(text):
        assert ("can't be changed" in text) != is_editable, text
        for line, name in re.findall(r"(?m)^  ((\w+) = .*)", text):
            before = node.config.read_text()
            assert (line in before) == is_editable
            node.config.chmod(0o600)
            node.config.write_text(re.sub(rf"(?m)^{name} = .*", line, before))
        node.config.chmod(0o600 if is_editable else 0o400)

    try:
        node.start()
        node.lay_out()
        node.setup_code = lambda: (old / "meta/setup-code").read_text().strip()
        node.claim()
        are_readable, first_config = store_files(node), node.config.read_text()
        code, text = run(node, "disk", "replace", "old/", "./new disk")
        assert code == 1 and "Stop the node" in text and node.config.read_text() == first_config
        node.stop()
        code, text = run(node, "disk", "replace", "old/", "./new disk")
        assert code == 0, text
        if not is_editable:
            assert "out of date" in run(node, "server")[1]
            assert "already" in run(node, "disk", "replace", "old/", "./new disk")[1]
        follow_advice(text)
        node.start()
        code, text = run(node, *shlex.split(text.splitlines()[-1])[3:])
        assert code == 0 and "no longer uses" in text, text
        follow_advice(text)
        node.stop()
        old.rename(tmp_path / "unplugged")
        node.start()
        assert are_readable() and not old.exists()
        assert "Nothing is wrong" in run(node, "troubles")[1]
    finally:
        node.kill()


def test_an_appliance_without_systemd_adds_replaces_and_removes(tmp_path) -> None:
    box, second, third = ConsoleAppliance(tmp_path), tmp_path / "second", tmp_path / "third"
    second.mkdir()
    third.mkdir()
    try:
        box.start()
        box.set_up(finish=True)
        are_readable = store_files(box)
        assert "no other disk" in run(box, "disk", "remove", box.storage)[1]
        assert run(box, "disk", "replace", box.storage, second, "--no-wait")[0] == 0
        until(lambda: f"{second}/meta" in box.config.read_text(), 60, log=box.log_tail)
        box.kill()
        box.start_with_node()
        until(lambda: "no longer uses" in run(box, "disk", "status")[1], 60, log=box.log_tail)
        job = json.loads(run(box, "disk", "status", "--json")[1])["applianceJob"]
        assert (job["state"], job["newMetadata"]) == ("finished", f"{second}/meta")
        box.storage.rename(tmp_path / "unplugged")
        assert are_readable()

        code, text = run(box, "disk", "replace", second, third, "--keep-metadata")
        assert code == 0 and f"no longer uses {second}/data" in text, text
        assert f"{second}/meta" in box.config.read_text() and are_readable()
        code, text = run(box, "disk", "remove", second)
        assert code == 0 and f"now in {third}/meta" in text, text
        second.rename(tmp_path / "unplugged too")
        assert are_readable() and str(second) not in box.config.read_text()
        assert "Nothing is wrong" in run(box, "troubles")[1]
    finally:
        box.kill()


BEGIN_WITH_RELEASE = """
import asyncio, sys
from unittest.mock import AsyncMock
from garage_lite.appliance.disk_job import DiskJobRunner, DiskStep, Host, SettingsFile

async def begin(config, new, step):
    jobs = DiskJobRunner(Host(), SettingsFile(Host().files, config, bool), AsyncMock())
    job = await jobs.request(await jobs.plan("", new))
    if step != "requested":
        await jobs._prepare(job)
        await jobs._advance(job, DiskStep(step))

asyncio.run(begin(*sys.argv[1:]))
"""


@pytest.mark.parametrize("step", ["requested", "prepare", "empty"])
async def test_a_job_that_version_0_3_0_began_is_finished(tmp_path, step, tmp_path_factory) -> None:
    box, tree = Box(tmp_path), shared_tree("b6d50217", tmp_path_factory)
    command = [sys.executable, "-c", BEGIN_WITH_RELEASE, box.config, box.new, step]
    await asyncio.to_thread(subprocess.run, command, cwd=tree, check=True)
    await box.jobs.load()
    job = await box.run()
    assert job.state == "finished" and box.paths() == (f"{box.new}/meta", [f"{box.new}/data"])
    assert (box.new / "meta/https/settings.json").read_text() == "{}"
