"""Tests the console's Undo of a move and of a deletion on a real cluster that has lost a node."""

from tests.cluster.processes import process_cluster
from tests.web.console.visitor import Visitor, with_space


def test_another_node_takes_back_what_a_lost_one_did(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, _ = cluster.nodes
        ann, bucket = with_space(first, "ann")
        at = f"/api/objects/{bucket}"
        keys = [f"from/{number:02}" for number in range(60)]
        for key in (*keys, "note"):
            ann.ask("PUT", f"{at}/content", key.encode(), key=key)

        def run(user, fields):
            started = user.ask("POST", f"{at}/jobs", fields)
            assert user.ended(started["job"])["state"] == "finished"
            return started["undo"]

        move = {"kind": "move", "everything": {"folder": "from/"}, "to": "to/"}
        deletion = {"kind": "delete", "keys": ["note"], "toBin": True}
        undos = [run(ann, fields | {"withUndo": True}) for fields in (move, deletion)]
        first.kill()
        away = Visitor(second)
        away.log_in("ann")
        assert away.ask("POST", f"{at}/present", {"keys": [*keys, "note"]}) == []
        for undo in undos:
            run(away, undo["fields"])
        for key in (*keys, "note"):
            assert away.call("GET", f"{at}/content", key=key).body == key.encode()
        assert away.ask("GET", at, prefix="to/")["objects"] == []
        assert away.ask("GET", "/api/places")["places"][0]["isOwn"]
