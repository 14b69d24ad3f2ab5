"""Tests on real nodes that a cluster sends one alert for one node's disk, and one heartbeat."""

import json
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.cluster.processes import process_cluster


@contextmanager
def receiver(cluster):
    """Provide a server on this machine's address in the cluster's network."""
    node = cluster.nodes[0].machine
    host = f"{node.host.rpartition('.')[0]}.254" if node.can_be_cut else node.host
    alerts, pings = [], []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            alerts.append(json.loads(self.rfile.read(int(self.headers["content-length"])))["event"])
            self.send_response(204)
            self.end_headers()

        def do_GET(self):
            pings.append(self.path)
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            """Suppress request logging."""

    with ThreadingHTTPServer((host, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{host}:{server.server_port}", alerts, pings
        server.shutdown()


@pytest.mark.timeout(600)
def test_a_missing_disk_causes_one_alert_and_one_node_sends_the_heartbeat(tmp_path):
    with process_cluster(tmp_path) as cluster, receiver(cluster) as (url, alerts, pings):
        cluster.start(laid_out=3)
        first, _, faulty = cluster.nodes
        begun = time.monotonic()
        first.asked("UpdateAlertSettings", {"webhook": {"url": url}, "heartbeat": {"url": url}})
        cluster.settle()
        data = faulty.directory / "data"
        away = data.rename(tmp_path / "away")
        cluster.until(lambda: any(each["kind"] == "disk_failed" for each in alerts), 120)
        assert 1 <= len(pings) <= 1 + (time.monotonic() - begun) // 60
        away.rename(data)
        cluster.until(lambda: any(each["turn"] == "ended" for each in alerts), 120)
        told = [
            (e["turn"], e["node"]) for e in alerts if e["kind"] not in ("disk_low", "disk_full")
        ]
        assert told == [("begun", faulty.id()), ("ended", faulty.id())]
