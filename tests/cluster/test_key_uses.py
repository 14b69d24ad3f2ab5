"""Tests that a node of a real cluster tells where a key was last used, and what it can't know."""

from contextlib import closing

from tests.cluster.processes import process_cluster
from tests.support.process import REGION
from tests.support.sigv4 import Client, Signer


def test_a_use_shows_on_every_node_and_survives_a_restart(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        key = first.create_key("app")

        def use(node, secret=key.secret_key):
            signer = Signer(node.host, key.access_key, secret, REGION)
            with closing(Client(node.endpoint, signer)) as client:
                return client.call("GET", "").status

        def known(*unanswered):
            """Return the last use, once exactly these nodes do not answer."""

            def answer():
                found = first.asked(f"GetKeyLastUse?id={key.access_key}")
                return found["unansweredNodes"] == [node.id() for node in unanswered] and found

            return cluster.until(answer)["lastUse"]

        assert use(third, "wrong") == 403 and known() is None
        assert use(third) == use(second) == 200
        last = known()
        assert (last["node"], last["address"]) == (second.id(), "127.0.0.1")

        second.freeze()
        assert known(second)["node"] == third.id()
        second.thaw()
        second.stop()
        assert known(second)["node"] == third.id()
        second.start()
        assert known() == last

        saved = second.directory / "meta/key-uses/last.json"
        assert key.access_key in saved.read_text()
        second.asked(f"DeleteKey?id={key.access_key}", {})
        second.stop()
        assert key.access_key not in saved.read_text()
