"""Stores and reads thumbnails through the console's routes."""

import http.client
from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.e2e.browser import PASSWORD
from tests.support.thumbnail_images import jpeg, lossy
from tests.web.console.folder_jobs import run_job
from tests.web.console.visitor import Visitor, new_member

pytestmark = pytest.mark.tier("slow")

IMAGE = jpeg()


@pytest.fixture(scope="module")
def home(node):
    """Ann can write in own/, and read common/."""
    admin, ann = Visitor(node), new_member(node, "ann")
    admin.log_in("", PASSWORD)
    bucket = node.asked("CreateBucket", {"globalAlias": "album"})["id"]
    for folder, access in (("own/", "write"), ("common/", "read")):
        grant = {"name": "ann", "bucketId": bucket, "folder": folder, "access": access}
        node.asked("AllowBucketAccount", grant)
    return SimpleNamespace(admin=admin, ann=ann, bucket=bucket, at=f"/api/objects/{bucket}")


def put_photo(home, key):
    return home.admin.ask("PUT", f"{home.at}/content", b"photo" * 1000, key=key)["content"]


def offer(home, visitor, key, content, image=IMAGE, width=4000):
    query = {"key": key, "content": content, "width": width, "height": 3000}
    return visitor.call("PUT", f"{home.at}/thumbnail", image, **query)


def with_thumbnail(home, key, image=IMAGE):
    return offer(home, home.admin, key, put_photo(home, key), image).json["thumbnail"]


def fetch(home, visitor, key, thumbnail, **query):
    return visitor.call("GET", f"{home.at}/thumbnail", key=key, id=thumbnail["id"], **query)


def listed(home, folder):
    """Return the content and the thumbnail of each file, on which both listings must agree."""
    plain = home.admin.ask("GET", home.at, prefix=folder)["objects"]
    ranked = home.admin.ask("GET", f"{home.at}/sorted", folder=folder)["entries"]
    one, other = ([(e["content"], e["thumbnail"]) for e in each] for each in (plain, ranked))
    assert one == other
    return one


def test_it_is_shown_only_for_the_content_that_it_was_made_of(home):
    content = put_photo(home, "a/1")
    assert listed(home, "a/") == [(content, None)]
    thumbnail = offer(home, home.admin, "a/1", content).json["thumbnail"]
    assert (thumbnail["width"], thumbnail["height"]) == (4000, 3000)
    for image, width in (b"<svg/>", 1), (jpeg(size=32769), 1), (IMAGE, "1e3"), (IMAGE, 0):
        assert offer(home, home.admin, "a/1", content, image, width).status == 400
    assert listed(home, "a/") == [(content, thumbnail)]
    assert fetch(home, home.admin, "a/1", thumbnail).body == IMAGE
    assert fetch(home, home.admin, "a/1", {"id": "no"}).status == 404
    newer = put_photo(home, "a/1")
    assert offer(home, home.admin, "a/1", content).status == 412
    assert fetch(home, home.admin, "a/1", thumbnail).status == 404
    assert listed(home, "a/") == [(newer, None)]


def test_a_browser_may_keep_it_and_never_runs_it(home, node):
    id_ = with_thumbnail(home, "b/1", lossy())["id"]

    def get(**headers):
        with closing(http.client.HTTPConnection("127.0.0.1", node.admin_port)) as link:
            headers["Cookie"] = home.admin.cookie
            link.request("GET", f"{home.at}/thumbnail?key=b/1&id={id_}", headers=headers)
            response = link.getresponse()
            return response.status, response.headers, response.read()

    status, headers, body = get()
    assert (status, headers["Content-Type"], body) == (200, "image/webp", lossy())
    assert headers.get_all("Cache-Control") == ["private, max-age=31536000, immutable"]
    assert headers["X-Content-Type-Options"] == "nosniff"
    assert "sandbox" in headers["Content-Security-Policy"]
    status, again, body = get(**{"If-None-Match": headers["ETag"]})
    assert (status, again["Cache-Control"], body) == (304, headers["Cache-Control"], b"")


def test_it_follows_the_rights_to_its_file(home):
    for folder, statuses in ("own", (200, 200)), ("common", (200, 403)), ("other", (403, 403)):
        key = f"{folder}/1"
        thumbnail = with_thumbnail(home, key)
        ((content, _),) = listed(home, f"{folder}/")
        read = fetch(home, home.ann, key, thumbnail).status
        assert (read, offer(home, home.ann, key, content).status) == statuses
    assert fetch(home, home.ann, "own/1", thumbnail).status == 404


def test_it_follows_a_copy_and_a_move(home):
    with_thumbnail(home, "c/1")
    for route, source, target in ("copy", "c/1", "d/1"), ("move", "d/1", "e/1"):
        run_job(home.admin, home.at, route, source, target)
        ((_, thumbnail),) = listed(home, target[:2])
        assert fetch(home, home.admin, target, thumbnail).body == IMAGE


def test_an_upload_in_parts_names_its_content(home):
    admin, uploads = home.admin, f"{home.at}/uploads"
    path = f"{uploads}/{admin.ask('POST', uploads, {'size': 1}, key='f/1')['id']}"
    claim = {"etags": [admin.ask("PUT", f"{path}/parts/1", b"x", key="f/1")["etag"]], "size": 1}
    content = admin.ask("POST", f"{path}/complete", claim, key="f/1")["content"]
    thumbnail = offer(home, admin, "f/1", content).json["thumbnail"]
    assert listed(home, "f/") == [(content, thumbnail)]
    assert fetch(home, admin, "f/1", thumbnail, version="null").body == IMAGE
