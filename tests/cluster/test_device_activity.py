"""Tests the console's view of a device that sends its files to another box of a real cluster."""

from contextlib import closing

from tests.cluster.processes import process_cluster
from tests.web.console.visitor import boto_for, new_member, with_space


def test_a_device_shows_on_every_box_and_a_silent_box_is_admitted(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, _ = cluster.nodes
        ada = new_member(first, "ada", administrator=True)
        ann, _ = with_space(first, "ann")
        key = ann.ask("POST", "/api/devices", {"name": "Phone"})
        with closing(boto_for(second, key)) as s3:
            s3.put_object(Bucket="ann-private", Key="Phone/a.jpg", Body=b"a")
        assert ann.ask("GET", "/api/devices/progress", key=key["accessKeyId"]) == {"step": "sent"}

        def activity():
            listed = ada.ask("GET", "/api/devices/activity")
            (phone,) = (each for each in listed["devices"] if each["name"] == "Phone")
            return bool(phone["lastUse"]), listed["unansweredNodes"]

        assert activity() == (True, 0)
        second.freeze()
        assert activity() == (False, 1)
        second.thaw()
