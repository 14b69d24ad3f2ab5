"""Tests bans, invitations and the commands of a removed node, on real nodes."""

import contextlib

import pytest
from botocore.exceptions import ClientError

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.machines import Machine
from tests.cluster.processes import ClusterNode, ProcessCluster
from tests.cluster.splits import CONTENT, files, remove_the_others, state, troubles
from tests.support.process import free_ports


@contextlib.contextmanager
def started(directory, count, secret):
    nodes = []
    for number in range(count):
        (home := directory / f"node{number}").mkdir(parents=True)
        nodes.append(ClusterNode(home, Machine("127.0.0.1"), '"auto"', secret=secret * 32))
    cluster = ProcessCluster(nodes)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def cluster(tmp_path):
    with started(tmp_path, 3, secret="5e") as cluster:
        client = boto_client(cluster.nodes[0], cluster.key)
        client.create_bucket(Bucket="photos")
        client.put_object(Bucket="photos", Key="before", Body=CONTENT)
        cluster.settle()
        yield cluster


def put_letters(cluster, node, key):
    boto_client(node, cluster.key).put_object(Bucket="photos", Key=key, Body=key.encode() * 9000)


@pytest.mark.parametrize("bans", [1, 2])
def test_the_bans_of_one_owner_do_not_stop_the_others_and_an_invitation_ends_the_split(
    cluster, bans
):
    a, b, c = cluster.nodes
    remove_the_others(cluster, a)
    for node in (b, c)[:bans]:
        a.asked("RemoveClusterNode", {"id": node.id()})
    put_letters(cluster, a, "a")
    for node in (b, c):
        node.start()
    cluster.until(lambda: [state(node) for node in cluster.nodes] == ["split"] * 3)
    put_letters(cluster, b, "b")
    assert [set(files(cluster, node)) for node in (b, c)] == [{"before", "b"}] * 2
    cluster.until(lambda: all("cluster_split" in troubles(node) for node in cluster.nodes))

    preview = b.asked("PreviewLostNodeRemoval")
    b.asked("RemoveLostNodes", {"nodes": [a.id()], "verdict": preview["verdict"]})
    cluster.until(lambda: is_layout_stable(b) and is_layout_stable(c))
    b.asked("RemoveClusterNode", {"id": a.id()})
    with pytest.raises(AssertionError, match="own group"):
        a.cli("node", "join-again", "--yes", a.asked("InviteClusterNode", {})["joinString"])
    process = a.process.pid
    a.cli("node", "join-again", "--yes", c.asked("InviteClusterNode", {})["joinString"])
    cluster.until(lambda: len(b.asked("GetClusterLayout")["roles"]) == 3)
    cluster.until_connected()
    cluster.settle()
    assert a.process.pid == process and set(files(cluster, a)) == {"before", "b"}

    (rows,) = a.asked("GetNodeMembership")["setAside"]
    assert rows["name"] in a.cli("node", "membership")
    with pytest.raises(AssertionError, match="--yes"):
        a.cli("node", "delete-set-aside", rows["name"])
    out = a.directory / "out"
    a.cli("export", "photos", str(out), "--metadata-dir", rows["path"], "--data-dir", data_of(a))
    assert (out / "a").read_bytes() == b"a" * 9000
    a.cli("node", "delete-set-aside", "--yes", rows["name"])
    cluster.until(lambda: [troubles(node) for node in cluster.nodes] == [[]] * 3)


def data_of(node):
    return str(node.directory / "data")


def test_a_banned_node_serves_nothing_until_its_owner_goes_on_alone(cluster, tmp_path):
    a, b, c = cluster.nodes
    a.asked("RemoveClusterNode", {"id": c.id()})
    cluster.until(lambda: state(c) == "banned")
    with pytest.raises(ClientError, match="removed from the cluster"):
        files(cluster, c)
    with pytest.raises(AssertionError, match="removed from the cluster"):
        c.asked("InviteClusterNode", {})
    with pytest.raises(AssertionError, match="does not have this choice"):
        a.cli("node", "go-on-alone", "--yes")
    with pytest.raises(AssertionError, match="can't join again now"):
        a.cli("node", "join-again")

    with started(tmp_path / "other", 1, secret="6f") as other:
        invitation = other.nodes[0].asked("InviteClusterNode", {})["joinString"]
        with pytest.raises(AssertionError, match="another secret"):
            c.asked("JoinClusterAgain", {"invitation": invitation})
        assert not other.nodes[0].asked("ListClusterInvitations")[0]["joinedBy"]

    with pytest.raises(AssertionError, match="--yes"):
        c.cli("node", "go-on-alone")
    assert "It lists 1 file, and lacks the content of 0" in c.cli("node", "go-on-alone", "--yes")
    put_letters(cluster, c, "c")
    assert state(c) == "alone" and set(files(cluster, c)) == {"before", "c"}
    a.asked("AdmitClusterNode", {"id": c.id()})
    (result,) = a.asked("ConnectClusterNodes", [f"{c.id()}@{c.settings['public']}"])
    assert "removed" in result["error"]
    assert set(files(cluster, b)) == {"before"}


def test_a_banned_node_that_removes_all_others_goes_on_alone(cluster):
    """Scripts for 0.4.0 have only this request."""
    a, b, c = cluster.nodes
    a.asked("RemoveClusterNode", {"id": c.id()})
    cluster.until(lambda: state(c) == "banned")
    cluster.until(lambda: len(c.asked("PreviewLostNodeRemoval")["nodes"]) == 2)
    verdict = c.asked("PreviewLostNodeRemoval")["verdict"]
    c.asked("RemoveLostNodes", {"nodes": [a.id(), b.id()], "verdict": verdict})
    assert state(c) == "alone" and set(files(cluster, c)) == {"before"}


def test_a_role_for_a_banned_node_names_the_command_that_admits_it(cluster):
    a, _, c = cluster.nodes
    a.asked("RemoveClusterNode", {"id": c.id()})
    a.cli("layout", "assign", c.id(), "-c", "2G")
    assert f"garage-lite node admit {c.id()}" in a.cli("layout", "apply", "--version", "2")


def test_a_retired_node_goes_on_alone_without_a_split(cluster):
    a, b, c = cluster.nodes
    a.apply_layout(2, without=[c])
    cluster.until(lambda: state(c) == "retired")
    assert c.asked("PreviewGoingOnAlone")["asOf"] is not None
    c.cli("node", "go-on-alone", "--yes")
    for node in (a, b):
        (result,) = node.asked("ConnectClusterNodes", [f"{c.id()}@{c.settings['public']}"])
        assert "removed" in result["error"]
    assert state(c) == "alone"


def test_an_invitation_lifts_the_ban_of_a_node_that_still_has_its_role(cluster):
    a, _, c = cluster.nodes
    a.asked("RemoveClusterNode", {"id": c.id()})
    cluster.until(lambda: state(c) == "banned")
    put_letters(cluster, a, "a")
    c.asked("JoinClusterAgain", {"invitation": a.asked("InviteClusterNode", {})["joinString"]})
    cluster.until(lambda: state(c) == "member")
    found = c.asked("GetNodeMembership")
    assert not found["setAside"] and set(files(cluster, c)) == {"before", "a"}


def test_a_node_that_has_lost_its_role_still_imports_what_it_had_set_aside(cluster):
    a, b, c = cluster.nodes
    remove_the_others(cluster, a)
    put_letters(cluster, a, "a")
    for node in (b, c):
        node.start()
    cluster.until(lambda: a.asked("GetNodeMembership")["hasRole"])
    a.cli("node", "join-again", "--yes")
    cluster.until(lambda: state(b) == "member")
    cluster.until_connected()
    cluster.settle()
    b.apply_layout(2, without=[a])
    cluster.until(lambda: a.asked("GetClusterLayout")["version"] == 2 and is_layout_stable(a))
    assert "rows_set_aside" in troubles(a)
    (rows,) = a.asked("GetNodeMembership")["setAside"]
    a.cli("import", "--set-aside", rows["name"], timeout=120)
    a.stop()
    assert files(cluster, b) == {"before": CONTENT, "a": b"a" * 9000}


def test_a_node_that_the_status_does_not_list_is_banned_and_admitted_by_its_short_id(tmp_path):
    """The status forgets a node that has been down for long as soon as it has lost its role."""
    former, without_role = "cd" * 32, "ef" * 32
    with started(tmp_path, 1, secret="5e") as cluster:
        (node,) = cluster.nodes
        (unused_port,) = free_ports(1)

        def is_banned(other):
            (result,) = node.asked("ConnectClusterNodes", [f"{other}@127.0.0.1:{unused_port}"])
            return "was removed" in result["error"]

        node.apply_layout(2, {"id": former, "zone": "z", "capacity": None, "tags": []})
        node.cli("layout", "remove", former[:16])
        node.cli("layout", "apply", "--version", "3")
        node.cli("layout", "skip-dead-nodes", "--version", "3")
        cluster.until(lambda: former[:16] not in node.cli("status"))
        assert not is_banned(former)
        node.cli("node", "remove", "--yes", former[:16].upper())
        assert is_banned(former)

        with pytest.raises(AssertionError, match="former member"):
            node.cli("node", "remove", "--yes", without_role[:16])
        node.cli("node", "remove", "--yes", without_role)
        with pytest.raises(AssertionError, match="former member"):
            node.cli("node", "admit", without_role[:15])
        assert is_banned(without_role)
        node.cli("node", "admit", without_role[:16])
        assert not is_banned(without_role)

        same_start = without_role[:16] + "01" * 24
        node.cli("node", "admit", same_start)
        with pytest.raises(AssertionError, match="64 hexadecimal digits"):
            node.cli("node", "remove", "--yes", without_role[:16])
        assert not is_banned(without_role) and not is_banned(same_start)


@pytest.fixture
def two_groups(tmp_path):
    """Four nodes, of which each pair has removed and banned the other. All of them run."""
    with started(tmp_path, 4, secret="5e") as cluster:
        boto_client(cluster.nodes[0], cluster.key).create_bucket(Bucket="photos")
        cluster.settle()
        first, second = cluster.nodes[:2], cluster.nodes[2:]
        ids = {node: node.id() for node in cluster.nodes}
        for key, group, others in (("first", first, second), ("second", second, first)):
            for node in others:
                node.stop()
            for node in group:
                if node.process is None:
                    node.start()
            cluster.until(lambda group=group: all(node.connections() == 1 for node in group))
            group[0].apply_layout(2, without=others)
            group[0].asked("ClusterLayoutSkipDeadNodes", {"version": 2, "allowMissingData": True})
            cluster.until(lambda group=group: all(map(is_layout_stable, group)))
            for node in others:
                group[0].asked("RemoveClusterNode", {"id": ids[node]})
            put_letters(cluster, group[0], key)
        for node in first:
            node.start()
        cluster.until(lambda: [node.connections() for node in cluster.nodes] == [1] * 4)
        yield cluster


def test_groups_that_banned_each_other_become_one_after_one_has_retired_all_but_one_node(
    two_groups,
):
    cluster = two_groups
    a, _, c, d = cluster.nodes
    assert state(c) == "member"
    c.apply_layout(3, without=[d])
    cluster.until(lambda: (state(c), state(d)) == ("alone", "retired"), 120)
    for count, node in ((3, d), (4, c)):
        invitation = a.asked("InviteClusterNode", {})["joinString"]
        node.asked("JoinClusterAgain", {"invitation": invitation})
        cluster.until(lambda count=count: len(a.asked("GetClusterLayout")["roles"]) == count, 120)
    cluster.until_connected()
    cluster.settle()
    for rows in c.asked("GetNodeMembership")["setAside"]:
        c.cli("import", "--set-aside", rows["name"], timeout=120)
    assert files(cluster, a) == {key: key.encode() * 9000 for key in ("first", "second")}


def test_groups_that_banned_each_other_become_one_after_each_has_admitted_a_node(two_groups):
    cluster = two_groups
    a, _, c, d = cluster.nodes
    for count, node in ((3, c), (4, d)):
        a.cli("node", "admit", node.id()[:16])
        node.cli("node", "admit", a.id()[:16])
        a.asked("ConnectClusterNodes", [f"{node.id()}@{node.settings['public']}"])
        cluster.until(lambda node=node: "join_again" in node.asked("GetNodeMembership")["choices"])
        node.cli("node", "join-again", "--yes", a.asked("InviteClusterNode", {})["joinString"])
        cluster.until(lambda count=count: len(a.asked("GetClusterLayout")["roles"]) == count, 120)
    cluster.until_connected()
    cluster.settle()
    for node in (c, d):
        for rows in node.asked("GetNodeMembership")["setAside"]:
            node.cli("import", "--set-aside", rows["name"], timeout=120)
    assert files(cluster, a) == {key: key.encode() * 9000 for key in ("first", "second")}
