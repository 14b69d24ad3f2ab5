"""Runs a page in a real Chromium. A node serves the page, which calls the node's other APIs.

The page runs as soon as it loads and uploads its results to its bucket with a presigned URL, so the
browser needs no driver. Chromium resolves names under `localhost` to loopback.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.clients.conftest import Site
from tests.support.process import NodeProcess, free_ports
from tests.support.requirements import require_programs
from tests.support.waiting import until

DONE_SECONDS_MAX = 60
REPORT = "report.json"

WEB = """
[s3_web]
bind_addr = "127.0.0.1:{port}"
root_domain = ".web.localhost"
"""

ARGUMENTS = (
    "--headless=new",
    "--no-sandbox",  # tests may run as root, which the sandbox does not allow
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--no-first-run",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE *.localhost, EXCLUDE 127.0.0.1",
    "--remote-debugging-port=0",  # keeps the browser running
)


class WebNode(NodeProcess):
    """A node that serves websites."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        (self.web_port,) = free_ports(1)
        with self.config.open("a") as config:
            config.write(WEB.format(port=self.web_port))

    def origin(self, bucket: str) -> str:
        return f"http://{bucket}.web.localhost:{self.web_port}"

    def show(self, bucket: str) -> None:
        self.cli("bucket", "website", "--allow", bucket)


@contextmanager
def web_site(directory: Path) -> Iterator[tuple[WebNode, Site]]:
    with WebNode(directory).running() as node:
        yield node, Site(node.endpoint, node.create_key("clients"))


def in_chromium(
    node: WebNode, s3: Any, bucket: str, page: Path, given: Mapping[str, Any], home: Path
) -> dict[str, Any]:
    """Load `page` in Chromium and return its report. `given` replaces GIVEN in the page."""
    require_programs("chromium")
    report = {"Bucket": bucket, "Key": REPORT}
    told = {**given, "report": s3.generate_presigned_url("put_object", report)}
    html = page.read_text().replace("GIVEN", json.dumps(told))
    s3.put_object(Bucket=bucket, Key="index.html", Body=html.encode(), ContentType="text/html")
    words = ["chromium", *ARGUMENTS, f"--user-data-dir={home}", f"{node.origin(bucket)}/"]
    with (home.parent / "chromium.log").open("wb") as log:
        process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        until(
            lambda: s3.list_objects_v2(Bucket=bucket, Prefix=REPORT)["KeyCount"],
            DONE_SECONDS_MAX,
            pause=0.2,
            process=process,
            log=node.log_tail,
        )
    finally:
        process.terminate()
        process.wait(20)
    with s3.get_object(**report)["Body"] as body:
        found: dict[str, Any] = json.loads(body.read())
    return found
