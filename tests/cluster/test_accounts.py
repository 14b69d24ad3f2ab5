"""Tests that an account holds, and ends, on every node of a real cluster."""

import re

import pytest

from tests.cluster.processes import process_cluster
from tests.support.process import Key
from tests.support.waiting import until
from tests.web.console.visitor import PASSWORD, Visitor, link_status, new_member, with_space


def test_disabling_ends_logins_keys_and_links_also_on_a_node_that_was_down(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        ann = new_member(first, "ann", createBucket=True, quota=5000)
        key = ann.ask("POST", "/v2/CreateKey", {})

        def s3(node, *request, **options):
            with node.s3_client(Key.of(key)) as client:
                return client.call(*request, **options).status

        bucket = ann.ask("POST", "/v2/CreateBucket", {"globalAlias": "one"})["id"]
        assert s3(second, "PUT", "two") == s3(third, "PUT", "one", "a", body=bytes(3000)) == 200
        assert s3(first, "PUT", "two", "b", body=bytes(3000)) == 403
        link = ann.ask("POST", f"/api/objects/{bucket}/links", {"seconds": 900}, key="a")
        visitors = [Visitor(node) for node in cluster.nodes]
        assert {each.log_in("ann").status for each in visitors} == {303}

        def states(*asked):
            return {
                (v.status, s3(v.node, "GET", "one", "a"), link_status(v.node, link)) for v in asked
            }

        assert states(*visitors) == {(200, 200, 200)}
        third.kill()
        second.cli("account", "disable", "ann")
        assert states(*visitors[:2]) == {(401, 403, 404)}
        third.start()
        cluster.until(lambda: third.connections() == 2)
        assert states(visitors[2]) == {(401, 403, 404)}
        first.asked("UpdateAccount", {"name": "ann", "disabled": False})
        assert states(*visitors) == {(401, 200, 200)}

        assert ann.log_in("ann").status == 303
        second.kill()
        third.kill()
        cluster.until(lambda: ann.status == 503)
        with pytest.raises(AssertionError, match="nothing was changed"):
            first.cli("account", "reset", "ann")
        assert b"Only admin can log in" in ann.call("GET", "/login").body


def test_a_full_quota_is_shown_on_every_node_and_after_a_restart(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, _ = cluster.nodes
        (zoe, bucket), (bob, _) = with_space(first, "zoe", quota=5000), with_space(second, "bob")
        assert zoe.call("PUT", f"/api/objects/{bucket}/content", bytes(6000), key="a").status == 403
        away = Visitor(second)
        away.log_in("zoe")
        until(lambda: away.ask("GET", "/api/full-quotas")["own"], 90)
        assert bob.ask("GET", "/api/full-quotas") == {"own": False, "shared": False}
        first.stop()
        first.start()
        cluster.until(lambda: first.connections() == 2)
        (trouble,) = first.asked("ListClusterTroubles")["troubles"]
        assert (trouble["kind"], trouble["detail"]["account"]) == ("quota_full", "zoe")
        second.asked("UpdateAccount", {"name": "zoe", "noQuota": True})
        until(lambda: not away.ask("GET", "/api/full-quotas")["own"], 90)


def test_a_private_space_is_made_with_a_node_down_and_holds_there(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        third.kill()
        create = ("account", "create", "--space", "own", "--quota", "5kB", "--keep-versions")
        assert "own  (keeps versions)" in first.cli(*create, "ann")
        with pytest.raises(AssertionError, match="BucketAlreadyExists"):
            second.cli(*create, "bob")
        assert "bob" not in second.cli("account", "list")
        key = second.asked("CreateKey", {"account": "ann"})
        third.start()
        cluster.until(lambda: third.connections() == 2)
        with third.s3_client(Key.of(key)) as client:
            version = client.call("PUT", "own", "a", body=bytes(3000)).headers["x-amz-version-id"]
            assert client.call("DELETE", "own", "a").status == 204
            assert client.call("DELETE", "own", "a", f"versionId={version}").status == 403
            assert client.call("PUT", "own", "b", body=bytes(3000)).status == 403


def test_with_one_of_two_nodes_down_people_log_in_and_errors_name_the_node(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=2, copies=2) as cluster:
        cluster.start()
        first, second = cluster.nodes
        ann, gone = new_member(first, "ann"), second.id()[:16]
        elsewhere = Visitor(second)
        assert elsewhere.log_in("ann").status == 303
        code, spare, *_ = ann.add_factor().json["recoveryCodes"]
        assert (ann.status, elsewhere.status) == (200, 401)
        with first.s3_client(cluster.key) as client:
            client.make_bucket("files")
            assert client.call("PUT", "files", "a").status == 200
            cluster.until(
                lambda: all(n["hostname"] for n in first.asked("GetClusterStatus")["nodes"])
            )
            second.kill()
            cluster.until(lambda: first.connections() == 0)
            refusal = client.call("PUT", "files", "a").body.decode()
        assert "At most 1 of the 2" in refusal and f" ({gone}) is not connected" in refusal
        assert [Visitor(first).log_in("ann", code=code).status for _ in range(2)] == [303, 403]
        assert [ann.remove_factor(each).status for each in (code, spare)] == [403, 503]
        assert Visitor(first).log_in("ann", code=spare).status == 303


def test_admin_counts_as_an_administrator_on_every_node_while_its_own_is_up(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        boss = new_member(first, "boss", administrator=True)
        disable = {"name": "boss", "disabled": True}
        with pytest.raises(AssertionError, match="last administrator"):
            second.cli("account", "deny", "boss", "--admin")
        assert boss.call("POST", "/v2/UpdateAccount", disable).status == 400
        code = re.findall(r"\b[A-Z0-9]{4}-[A-Z0-9]{4}\b", third.cli("setup-code"))[0]
        claim = {"code": code, "password": PASSWORD}
        assert Visitor(third).call("POST", "/setup/claim", form=claim).status == 303
        boss.ask("POST", "/v2/UpdateAccount", disable)
        assert boss.status == 401
        second.cli("account", "enable", "boss")
        third.kill()
        with pytest.raises(AssertionError, match="last administrator"):
            second.asked("DeleteAccount", {"name": "boss"})
        assert second.asked("UpdateAccount", disable)["state"] == "disabled"


def test_logging_out_other_devices_reaches_every_node_also_one_that_was_down(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        ann, phones = new_member(first, "ann"), [Visitor(node) for node in cluster.nodes]
        assert {each.log_in("ann", remember="yes").status for each in phones} == {303}
        assert ann.ask("GET", "/api/session")["inCluster"]
        assert len(ann.ask("GET", "/api/sessions")) == 2
        third.kill()
        ann.ask("DELETE", "/api/sessions/all")
        third.start()
        cluster.until(lambda: third.connections() == 2)
        assert [each.status for each in (ann, *phones)] == [200, 401, 401, 401]
        second.cli("account", "log-out", "ann")
        assert ann.status == 401


def test_a_bin_is_emptied_and_a_lost_device_is_shut_out_with_a_node_down(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        laptop, bucket = with_space(first, "ann", quota=8000)
        files, phones = f"/api/objects/{bucket}", [Visitor(second), Visitor(third)]
        assert {each.log_in("ann").status for each in phones} == {303}
        key = laptop.ask("POST", "/api/devices", {"name": "Phone"})

        def s3(node, method, name, **options):
            with node.s3_client(Key.of(key)) as client:
                return client.call(method, "ann-private", f"Phone/{name}", **options).status

        assert s3(third, "PUT", "kept", body=b"x") == s3(third, "PUT", "a", body=bytes(5000)) == 200
        assert s3(second, "DELETE", "a") == 204
        third.kill()
        assert laptop.ask("POST", f"{files}/bin/empty", {"password": PASSWORD})["bytes"] == 5000
        cluster.until(lambda: s3(second, "PUT", "b", body=bytes(5000)) == 200)
        laptop.ask("POST", "/api/devices/lost", {"accessKeyId": key["accessKeyId"]})
        assert (phones[0].status, s3(second, "GET", "kept")) == (401, 403)
        third.start()
        cluster.until(lambda: third.connections() == 2)
        assert (phones[1].status, s3(third, "GET", "kept")) == (401, 403)
        assert laptop.call("GET", f"{files}/content", key="Phone/kept").body == b"x"
