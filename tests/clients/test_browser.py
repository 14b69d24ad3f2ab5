"""Tests for web applications: PeerTube's SDK calls, and cross-origin requests from Chromium."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.clients.browser import WebNode, in_chromium, web_site
from tests.clients.conftest import Run, Site, boto_client, content
from tests.clients.pages import ours, shown
from tests.clients.servers import follow_page, snippet
from tests.support.host_network import stable_addresses
from tests.support.requirements import require_programs, unavailable

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

NODE = Path(__file__).parent / "node"


@pytest.fixture(scope="module")
def node_and_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[WebNode, Site]]:
    with web_site(tmp_path_factory.mktemp("web-node")) as both:
        yield both


@pytest.fixture(name="node", scope="module")
def web_node(node_and_site: tuple[WebNode, Site]) -> WebNode:
    return node_and_site[0]


@pytest.fixture(scope="module")
def site(node_and_site: tuple[WebNode, Site]) -> Site:
    return node_and_site[1]


@pytest.fixture(scope="module")
def s3(site: Site) -> Iterator[Any]:
    client = boto_client(site)
    yield client
    client.close()


@pytest.fixture
def page_bucket(s3: Any, node: WebNode) -> str:
    """Create the website bucket that serves the page."""
    s3.create_bucket(Bucket="page")
    node.show("page")
    return "page"


def need_sdk() -> None:
    require_programs("node")
    if not (NODE / "node_modules").exists():
        unavailable("the SDK is not installed; README's test command installs it")


@pytest.fixture
def video(run: Run, node: WebNode, tmp_path: Path) -> bytes:
    """Configure PeerTube's storage as the manual says, upload a video, and return its content."""
    need_sdk()
    bucket = "peertube-videos"
    settings = snippet("peertube", follow_page(node, "peertube"), bucket, node.origin(bucket))
    storage = yaml.safe_load(settings)["object_storage"]
    (tmp_path / "config.json").write_text(json.dumps(storage))
    made = content(12 * 2**20 + 5)
    (tmp_path / "video").write_bytes(made)
    run("node", NODE / "peertube.mjs", tmp_path / "config.json", tmp_path / "video")
    return made


@pytest.fixture
def uploads(run: Run, s3: Any, site: Site, node: WebNode, page_bucket: str) -> str:
    """Create an upload bucket. Set CORS rules on it and on the page's bucket (for the report)."""
    require_programs("aws")
    origin = {"https://app.example.org": node.origin(page_bucket)}
    s3.create_bucket(Bucket="uploads")
    for target in ("uploads", page_bucket):
        places = origin | {"bucket uploads": f"bucket {target}"}
        run("sh", "-ec", ours(shown("browsers", "sh"), site, places))
    return "uploads"


@pytest.fixture
def closed(s3: Any, node: WebNode) -> str:
    """Create a website bucket without CORS rules."""
    s3.create_bucket(Bucket="closed")
    s3.put_object(Bucket="closed", Key="v", Body=b"x")
    node.show("closed")
    return "closed"


def test_a_page_plays_and_uploads_across_origins(
    s3: Any,
    node: WebNode,
    video: bytes,
    page_bucket: str,
    uploads: str,
    closed: str,
    tmp_path: Path,
) -> None:
    stored = {"Bucket": uploads, "Key": "put"}
    upload = s3.create_multipart_upload(Bucket=uploads, Key="big")
    place = {"Bucket": uploads, "Key": "big", "UploadId": upload["UploadId"]}
    given = asked_of_the_page(s3, node, stored, place, page_bucket, closed) | {
        "video": f"{node.endpoint}/peertube-videos/videos/video.mp4"
    }
    home = tmp_path / "chromium"
    with stable_addresses():
        found = in_chromium(node, s3, page_bucket, NODE / "page.html", given, home)

    put = s3.get_object(**stored)
    assert found["put"] == [200, put["ETag"], None], "what is exposed can be read, no more"
    assert (put["Body"].read(), put["Metadata"]) == (b"from a page", {"by": "page"})
    assert found["refused"] == found["unreadable"] == "TypeError: Failed to fetch"
    assert found["wrong"] == [403, "SignatureDoesNotMatch"]
    assert s3.list_objects_v2(Bucket=closed)["KeyCount"] == 1
    parts = [{"PartNumber": n, "ETag": tag} for n, tag in enumerate(found["parts"], 1)]
    s3.complete_multipart_upload(**place, MultipartUpload={"Parts": parts})
    with s3.get_object(Bucket=uploads, Key="big")["Body"] as body:
        assert body.read() == bytes(5 * 2**20) + b"\1" * 5 * 2**20
    assert found["range"] == [206, "om a", "bytes 2-5/11"]
    slice_of_it = list(video[1_048_570:1_048_586])
    assert found["playback"] == [206, slice_of_it, f"bytes 1048570-1048585/{len(video)}"]
    assert found["fetched_form"] == [201, "in/naïve.txt"]
    chosen = s3.get_object(Bucket=uploads, Key="in/chosen & ü.txt")
    expected = {"bucket": uploads, "key": "in/chosen & ü.txt", "etag": chosen["ETag"]}
    assert found["form"] == expected
    assert chosen["Body"].read() == b"by a form"


def asked_of_the_page(
    s3: Any,
    node: WebNode,
    stored: Mapping[str, str],
    place: Mapping[str, str],
    page_bucket: str,
    closed: str,
) -> dict[str, Any]:
    """Return the presigned URLs and forms that the application's own server would give the page."""
    sign, sign_form = s3.generate_presigned_url, s3.generate_presigned_post
    back = f"{node.origin(page_bucket)}/done.html"
    s3.put_object(Bucket=page_bucket, Key="done.html", Body=b"done", ContentType="text/html")

    def form(**fields: str) -> Any:
        conditions = [{name: value} for name, value in fields.items()]
        bucket = stored["Bucket"]
        return sign_form(bucket, "in/${filename}", Fields=fields, Conditions=conditions)

    return {
        "put": sign("put_object", {**stored, "Metadata": {"by": "page"}}),
        "closed": sign("put_object", {"Bucket": closed, "Key": "put"}),
        "get": sign("get_object", stored),
        "parts": [sign("upload_part", {**place, "PartNumber": n}) for n in (1, 2)],
        "private_video": f"{node.origin(closed)}/v",
        "fetched": form(success_action_status="201"),
        "form": form(success_action_redirect=back),
    }
