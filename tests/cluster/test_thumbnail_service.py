"""Tests a cluster of real nodes in which only one has the thumbnail service."""

import pytest

from tests.cluster.offline import claim, wait_for_complete_copy
from tests.cluster.processes import process_cluster
from tests.support import process
from tests.support.thumbnail_service import RESULT, SOCKET_VARIABLE, stand_in
from tests.web.console.visitor import new_member

pytestmark = pytest.mark.timeout(600)

PHOTO = b"a private photo" * 100_000


def test_one_box_makes_thumbnails_for_all_and_for_readers(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with stand_in() as service, process_cluster(tmp_path) as cluster:
        cluster.start()
        home, *others = cluster.nodes
        home.stop()
        monkeypatch.setitem(process.NODE_ENVIRONMENT, SOCKET_VARIABLE, service.path)
        home.start()
        cluster.until_connected()
        owner, far, ann = claim(home), claim(others[0]), new_member(home, "ann")
        home.asked("SetNewBucketEncryption", {"enabled": True})
        bucket = owner.ask("POST", "/v2/CreateBucket", {"globalAlias": "photos"})["id"]
        grant = {"name": "ann", "bucketId": bucket, "folder": "in/", "access": "read"}
        home.asked("AllowBucketAccount", grant)
        at, keys = f"/api/objects/{bucket}", ("in/1.jpg", "in/2.jpg", "out/3.jpg")
        contents = {key: owner.ask("PUT", f"{at}/content", PHOTO, key=key) for key in keys}

        def tile(visitor, key, method="GET"):
            query = {"key": key, "content": contents[key]["content"]}
            return visitor.call(method, f"{at}/thumbnail", **query)

        def first(visitor):
            return visitor.ask("GET", at, prefix="in/")["objects"][0]

        assert (first(ann)["converts"], first(far)["converts"]) == (True, False)
        assert tile(far, "in/1.jpg").status == 501
        assert [tile(ann, "out/3.jpg", method).status for method in ("GET", "POST")] == [403, 403]
        assert ann.call("GET", f"{at}/content", key="out/3.jpg", view="screen").status == 403
        assert (tile(ann, "in/1.jpg").body, service.photos) == (RESULT, [PHOTO])
        kept = first(far)["thumbnail"]
        assert tile(ann, "in/1.jpg", "POST").json == {"thumbnail": kept}
        assert far.call("GET", f"{at}/thumbnail", key="in/1.jpg", id=kept["id"]).body == RESULT

        setting = {"variable": "offline-reading", "value": "1"}
        owner.ask("POST", "/v2/SetWorkerVariable", setting, node="self")
        wait_for_complete_copy(cluster, home)
        with home.files_at_rest() as folder:
            files = [path for path in folder.rglob("*") if path.is_file()]
            assert files and not any(RESULT[-99:] in path.read_bytes() for path in files)
        for node in others:
            node.freeze()
        cluster.until(lambda: home.connections() == 0)
        assert tile(ann, "in/2.jpg").body == RESULT
        assert ann.ask("GET", at, prefix="in/")["objects"][1]["thumbnail"] is None
        for node in others:
            node.thaw()
