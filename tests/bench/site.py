"""Measure the server's cost of serving a website page.

    python -m tests.bench.site [--repeat 3]

A temporary node from this source tree serves pages of 10 KB. Use the best of several runs. The
target is 4,000 pages per second at 64 connections, which is 250 us of CPU per page on a core like
that of the calibration.
"""

from __future__ import annotations

import argparse
import hashlib
import tempfile
from pathlib import Path

from tests.bench.report import Processes, Report
from tests.bench.wire import Request, drive, request
from tests.process import NodeProcess, free_ports
from tests.sigv4 import Client

PAGES = 50
PAGE_BYTES = 10_000
REQUESTS = {1: 2_000, 64: 16_000}
"""Number of requests to send for each number of connections."""
HOST = "bench.web.localhost"
BROWSER = {"Accept-Encoding": "gzip, deflate, br, zstd", "Accept": "text/html", "Cookie": "a=b"}
RULES = 1000


def shown(port: int) -> str:
    return f'\n[s3_web]\nbind_addr = "127.0.0.1:{port}"\nroot_domain = ".web.localhost"\n'


def publish(node: NodeProcess) -> Client:
    key = node.create_key("bench")
    client = node.s3_client(key)
    client.make_bucket("bench")
    for number in range(PAGES):
        line = hashlib.sha256(str(number).encode()).hexdigest().encode()
        page = (line * (PAGE_BYTES // len(line) + 1))[:PAGE_BYTES]
        client.put("bench", f"page-{number}.html", page)
    node.cli("bucket", "website", "--allow", "bench")
    return client


def pages(count: int, extra: dict[str, str]) -> list[Request]:
    headers = {"Host": HOST, **extra}
    made = [request("GET", f"/page-{number}.html", headers) for number in range(PAGES)]
    return [Request(made[number % PAGES]) for number in range(count)]


def set_rules(client: Client) -> None:
    """Set the maximum number of routing rules, none of which matches."""
    one = (
        "<RoutingRule><Condition><KeyPrefixEquals>old/{}</KeyPrefixEquals></Condition>"
        "<Redirect><ReplaceKeyWith>new</ReplaceKeyWith></Redirect></RoutingRule>"
    )
    rules = "".join(one.format(number) for number in range(RULES))
    body = (
        "<WebsiteConfiguration><IndexDocument><Suffix>i</Suffix></IndexDocument>"
        f"<RoutingRules>{rules}</RoutingRules></WebsiteConfiguration>"
    )
    reply = client.call("PUT", "bench", query="website=", body=body.encode())
    assert reply.status == 200, reply


def run(report: Report, port: int, name: str, connections: int, extra: dict[str, str]) -> None:
    requests = pages(REQUESTS[connections], extra)
    with report.phase(f"{name} x{connections}") as result:
        answers = drive(("127.0.0.1", port), connections, requests)
        result.requests = len(answers)
        result.latencies = [answer.seconds for answer in answers]


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("--repeat", type=int, default=1, help="the least is told at last")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        node = NodeProcess(Path(directory))
        (port,) = free_ports(1)
        with node.config.open("a") as config:
            config.write(shown(port))
        with node.running():
            client = publish(node)
            assert node.process is not None
            report = Report(Processes([node.process.pid]))
            for turn in range(options.repeat):
                if turn:
                    report.calibrate()
                for connections in REQUESTS:
                    run(report, port, "page of 10 KB", connections, {})
                run(report, port, "page of 10 KB, a browser", 64, BROWSER)
            set_rules(client)
            run(report, port, f"page of 10 KB, {RULES} rules", 64, {})
            report.tell_least()


if __name__ == "__main__":
    main()
