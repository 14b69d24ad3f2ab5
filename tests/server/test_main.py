"""Tests the node process's response to a termination signal, and what it loads while idle."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from importlib.util import find_spec

from tests.support.process import NodeProcess
from tests.web.certificates import make_certificate

HANGS = """
import asyncio, time
from garage_lite.server import main as server

async def serve():
    ending = server.install_signal_handlers()
    print("ready", flush=True)
    await ending.wait()
    time.sleep(60)

server.STOP_SECONDS_MAX = 0.5
asyncio.run(serve())
"""


def test_a_node_that_hangs_as_it_stops_ends_in_time() -> None:
    """A node can hang during shutdown if a disk has stopped responding."""
    with subprocess.Popen(
        [sys.executable, "-c", HANGS], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == b"ready\n"
            process.send_signal(signal.SIGTERM)
            _, told = process.communicate(timeout=10)
        finally:
            process.kill()
    assert process.returncode == 0
    assert b"did not stop in time" in told


UNLOADED = (
    *("sqlite3", "statistics"),
    "garage_lite.appliance",
    "garage_lite.core.disk.lsm.doctor",
    "garage_lite.core.net.lan.mdns",
    "garage_lite.core.net.lan.upnp",
    "garage_lite.core.wire.discovery.catalogs",
    "garage_lite.core.wire.discovery.dns",
    "garage_lite.server.discovery",
    "garage_lite.server.https",
    "garage_lite.services.certificates.service",
    "garage_lite.services.dynamic_dns.client",
    "garage_lite.services.provisioning",
    "garage_lite.services.auto_update.service",
    "garage_lite.services.transfer.client",
    "garage_lite.web.console.wizard",
    "garage_lite.core.workers.folders",
    "garage_lite.web.k2v",
    "garage_lite.web.site.service",
    "garage_lite.core.cluster.table.paxos_proposer",
    "garage_lite.core.disk.pack.scan",
    "garage_lite.core.store.restore_checks",
    "garage_lite.core.wire.discovery.reachability",
    "garage_lite.core.wire.pairing.invitation",
    "garage_lite.core.workers.block.repair",
    "garage_lite.core.workers.bucket_purge",
    "garage_lite.web.admin.markdown",
    "garage_lite.web.admin.prometheus",
    "garage_lite.web.s3.auth.post_policy",
)
"""Modules and packages of features that are off."""

REPORTS_WHEN_READY = """
import gc, os, ssl, sys
from garage_lite import cli, systemd

def report(_):
    gc.unfreeze()
    contexts = [each for each in gc.get_objects() if isinstance(each, ssl.SSLContext)]
    print(sum(each.cert_store_stats()["x509"] for each in contexts), *sys.modules, flush=True)
    os._exit(0)

systemd.SystemdNotifier.ready = report
cli.main(sys.argv[1:])
"""


def words_printed(code, authority, *arguments):
    settings = os.environ | {"SSL_CERT_FILE": str(authority)}
    command = [sys.executable, "-c", code, *arguments]
    return subprocess.check_output(command, env=settings, text=True).split()


def test_an_idle_node_loads_nothing_for_features_that_are_off(tmp_path):
    authority, _ = make_certificate(tmp_path, "trusted")
    arguments = ("-c", NodeProcess(tmp_path).config, "server", "--single-node")
    authorities, *loaded = words_printed(REPORTS_WHEN_READY, authority, *arguments)
    assert int(authorities) <= 2, "only the two contexts that aiohttp makes on import"
    assert "garage_lite.web.console.app" in loaded
    assert set(UNLOADED) & set(loaded) == set()
    assert all(map(find_spec, UNLOADED)), "a listed module was renamed"


def test_a_node_keeps_no_annotations_of_the_functions_that_it_starts_with(tmp_path):
    code = """
from garage_lite.server.main import run_server, tune_interpreter
print(run_server.__annotate__ is None)
tune_interpreter()
print(run_server.__annotate__ is None)
"""
    authority, _ = make_certificate(tmp_path, "trusted")
    assert words_printed(code, authority) == ["False", "True"]
