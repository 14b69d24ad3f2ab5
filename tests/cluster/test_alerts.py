"""Tests on real nodes that a cluster sends one alert for one node's disk, and one heartbeat."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.cluster.processes import process_cluster


@pytest.fixture
def receiver():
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

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", alerts, pings
        server.shutdown()


@pytest.mark.timeout(600)
def test_a_missing_disk_causes_one_alert_and_one_node_sends_the_heartbeat(tmp_path, receiver):
    url, alerts, pings = receiver
    with process_cluster(tmp_path, count=3) as cluster:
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
