"""Tests with a Prometheus client that real nodes expose all of Garage's series correctly."""

from __future__ import annotations

import random
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from prometheus_client.parser import text_string_to_metric_families

from garage_lite.core.metrics import RequestMetrics
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.net.rpc.session import CallTimedOut, LinkLost
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.web.admin.metrics import MetricSources, metrics_text
from tests.core.layout.build import node
from tests.support.process import REGION, NodeProcess, free_ports
from tests.support.waiting import until
from tests.web.admin.conftest import HERE, Lone
from tests.web.admin.garage_series import DASHBOARD, SERIES

MIB = 1 << 20
HOST = "photos.web.localhost"
ROOM = ("avail", "total")


class Scraped:
    """One parsed response from /metrics."""

    def __init__(self, text: str) -> None:
        self.families = {family.name: family for family in text_string_to_metric_families(text)}

    def value(self, name: str, **labels: str) -> float:
        """Return the sum of the samples of `name` that have these labels."""
        wanted = (name, f"{name}_total")  # the client's parser appends this to counter names
        return sum(
            sample.value
            for family in self.families.values()
            for sample in family.samples
            if sample.name in wanted and labels.items() <= sample.labels.items()
        )


def check_names(scraped: Scraped) -> None:
    """Assert that Garage's series have its types and labels, and all others have our prefix."""
    for name, (kind, labels) in SERIES.items():
        family = scraped.families.get(name)
        assert family is not None, name
        assert family.type == kind, name
        for sample in family.samples:
            more = {"host"} if name.startswith("web_") else set()
            assert set(sample.labels) - {"le"} == more | set(labels), sample
    others = set(scraped.families) - set(SERIES)
    assert all(name.startswith("garage_lite_") for name in others), others


class Node(NodeProcess):
    """A node with all listeners enabled."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.web_port, k2v_port = free_ports(2)
        with self.config.open("a") as file:
            file.write(
                f'[s3_web]\nbind_addr = "127.0.0.1:{self.web_port}"\n'
                'root_domain = ".web.localhost"\nadd_host_to_metrics = true\n'
                f'[k2v_api]\napi_bind_addr = "127.0.0.1:{k2v_port}"\n'
            )


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Node]:
    running = Node(tmp_path)
    running.start()
    running.lay_out()
    yield running
    running.kill()


def scrape(running: Node) -> Scraped:
    with urllib.request.urlopen(f"http://127.0.0.1:{running.admin_port}/metrics") as answer:
        assert answer.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
        return Scraped(answer.read().decode())


@pytest.mark.tier("medium")
def test_real_traffic_moves_the_series_by_as_much(running: Node) -> None:
    key = running.create_key("k")
    s3 = boto3.client(
        "s3",
        endpoint_url=running.endpoint,
        region_name=REGION,
        aws_access_key_id=key.access_key,
        aws_secret_access_key=key.secret_key,
        config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}),
    )
    s3.create_bucket(Bucket="photos")
    before = scrape(running)
    s3.put_object(Bucket="photos", Key="small", Body=b"x" * 1000)
    s3.put_object(Bucket="photos", Key="big", Body=random.Random(1).randbytes(3 * MIB))
    for _ in range(4):
        s3.get_object(Bucket="photos", Key="big")["Body"].read()
    for _ in range(2):
        with pytest.raises(ClientError):
            s3.get_object(Bucket="photos", Key="none")
    running.cli("bucket", "website", "--allow", "photos")
    address = f"http://127.0.0.1:{running.web_port}/small"
    visit = urllib.request.Request(address, headers={"Host": HOST})
    with urllib.request.urlopen(visit) as answer:
        assert answer.status == 200
    after = scrape(running)

    def moved(name: str, **labels: str) -> float:
        return after.value(name, **labels) - before.value(name, **labels)

    assert moved("api_s3_request_counter", api_endpoint="PutObject") == 2
    assert moved("api_s3_request_counter", api_endpoint="GetObject") == 6
    assert moved("api_s3_request_duration_count", api_endpoint="GetObject") == 6
    assert moved("api_s3_error_counter") == 2
    assert moved("api_s3_error_counter", api_endpoint="GetObject", status_code="404") == 2
    assert moved("web_request_counter", method="GET", host=HOST) == 1
    assert moved("block_write_duration_count") == 3
    assert moved("block_read_duration_count") == 12
    assert 3 * MIB <= moved("block_bytes_written") < 3.1 * MIB
    assert moved("block_bytes_read") == 4 * moved("block_bytes_written")
    assert moved("table_size", table_name="object") == 2
    assert moved("table_size", table_name="block_ref") == 3
    assert moved("table_internal_update_counter", table_name="object") >= 2
    assert moved("table_get_request_counter", table_name="object") >= 7
    assert moved("table_put_request_counter", table_name="object") == 2
    assert moved("api_admin_request_counter", api_endpoint="/metrics") == 1
    assert moved("garage_lite_log_commit_duration_count") > 0
    assert moved("garage_lite_log_records") >= moved("garage_lite_log_commit_duration_count")
    assert after.value("cluster_healthy") == after.value("cluster_storage_nodes_ok") == 1
    assert after.value("cluster_partitions_all_ok") == 256
    assert after.value("garage_replication_factor") == 1
    assert after.value("block_ram_buffer_free_kb") > 10_000
    disk = {name: after.value(f"garage_local_disk_{name}", volume="data") for name in ROOM}
    assert 0 < disk["avail"] <= disk["total"]
    # The first sample is taken after a second.
    until(lambda: scrape(running).value("garage_lite_event_loop_lag_count"), pause=0.1)
    check_names(after)
    assert set(DASHBOARD) <= set(SERIES)


async def test_what_goes_on_between_nodes_has_garages_labels(lone: Lone) -> None:
    measured = MetricSources(3, None)
    for name in ("api_s3", "api_k2v", "api_admin", "web"):
        names = ("host", "method") if name == "web" else ("api_endpoint",)
        measured.listeners[name] = RequestMetrics(*names)
        measured.listeners[name].record(names, 500, 1)
    there, counts = node(2), lone.context.cluster.counts

    async def failing(error: Exception) -> None:
        raise error

    for error in (CallTimedOut(), LinkLost(), PeerFailed("Busy", "no", 503)):
        with pytest.raises(type(error)):
            await counts.counted("rows/read", there, failing(error))
    tables = lone.context.storage.tables.rows.counts
    for counter in (tables.sent, tables.received):
        counter_rows = [(bytes((Table.OBJECT, 0)), b"")]
        tables.record_transfer(counter, there, counter_rows)
    lone.context.storage.blocks.handoff.sent.add((there.hex()[:16],))
    scraped = Scraped(metrics_text(lone.context, measured))
    check_names(scraped)
    ends = {"from": HERE.hex()[:16], "to": there.hex()[:16], "rpc_endpoint": "rows/read"}
    assert scraped.value("rpc_request_counter", **ends) == 3
    assert scraped.value("rpc_duration_count", **ends) == 3
    for name in ("timeout", "netapp_error", "garage_error"):
        assert scraped.value(f"rpc_{name}_counter", **ends) == 1
    assert scraped.value("table_sync_items_sent", to=ends["to"], table_name="object") == 1
    assert scraped.value("block_resync_send_counter", to=ends["to"]) == 1


async def test_a_node_that_has_nothing_yet_shows_zeros(lone: Lone) -> None:
    scraped = Scraped(metrics_text(lone.context, MetricSources(3, None)))
    assert scraped.value("garage_replication_factor") == 3
    assert scraped.value("block_compression_level") == scraped.value("cluster_available") == 0
    assert scraped.value("table_size", table_name="object") == 0
    assert not scraped.families["garage_local_disk_avail"].samples
