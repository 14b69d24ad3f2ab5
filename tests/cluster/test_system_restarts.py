"""Flashed boxes of a real cluster take turns to restart for a system update."""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.processes import ProcessCluster, process_cluster
from tests.privileged.host import SimBox, SimPrivilegedService
from tests.release.nodes import TreeNode
from tests.release.released_code import released_tree  # noqa: F401 - a fixture
from tests.services.system_update.system import NEW, NEWER, System, offset_at_hour
from tests.support.process import NodeProcess, free_ports


class FlashedNode(TreeNode):
    """Automatic updates are off, and the build has no release address."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.system, self.box = System(directory / "system"), SimBox()

    def _command(self) -> list[str]:
        if not (self.directory / "meta/node_key").exists():
            return super()._command()  # An appliance makes a new node only in its wizard.
        options = ("--directory", str(self.directory), "--caretaker", f"{self.directory}/helper")
        console = ("--console", f"127.0.0.1:{free_ports(1)[0]}")
        # The shell drops the word "server", which `launch` appends.
        command = [*self.system.program(), "appliance", *options, *console]
        return ["sh", "-c", f"exec {shlex.join(command)}"]

    def status(self) -> dict:
        return self.asked("GetUpdateStatus?node=self")["success"][self.id()]["system"]

    def waits_for(self, reason: str) -> bool:
        assert not self.box.ended
        return self.status()["restartWaitingFor"] == reason


@contextlib.contextmanager
def stalled_request(node: NodeProcess) -> Iterator[None]:
    """A node that stops waits some seconds for this request, and answers its peers meanwhile."""
    with contextlib.closing(node._admin_connection()) as connection:
        headers = {**node.admin_headers(), "content-length": "2"}
        connection.request("POST", "/v2/CreateKey", b"{", headers)
        node.asked("GetClusterHealth")  # By now the node has read the other request's head.
        yield


def test_a_server_that_is_stopping_holds_back_its_peers(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as cluster:
        cluster.start()
        stopping, peer, _ = cluster.nodes
        node_id = stopping.id()

        def is_updating() -> bool:
            return peer.asked(f"GetUpdateStatus?node={node_id}")["success"][node_id]["updating"]

        assert not is_updating()
        with stalled_request(stopping):
            stopping.process.terminate()
            cluster.until(lambda: "Stopping" in stopping.log_tail())
            assert is_updating()
        stopping.stop()


@pytest.mark.timeout(600)
def test_boxes_restart_one_at_a_time_beside_a_node_of_the_previous_release(
    tmp_path: Path,
    released_tree: Path,  # noqa: F811
) -> None:
    boxes, old = [FlashedNode(tmp_path / name) for name in "ab"], TreeNode(tmp_path / "old")
    old.tree = released_tree
    cluster = ProcessCluster([*boxes, old])
    with contextlib.ExitStack() as stack:
        for each in boxes:
            helper = SimPrivilegedService(
                each.directory / "helper", each.box, {os.getuid()}, idle=600
            )
            stack.callback(helper.end)
        stack.callback(cluster.stop)
        cluster.start()
        for each in boxes:
            each.stop()
            each.start()

        settings = {"mode": "off", "utcOffsetMinutes": -300}
        assert not boxes[0].asked("SetUpdateSettings?node=self", settings)["error"]
        boxes[1].stop()
        boxes[1].start()
        cluster.until(lambda: boxes[1].status()["nightUtcOffsetMinutes"] == -300)

        def set_hour(hour: int) -> None:
            for each in boxes:
                settings = {"mode": "off", "utcOffsetMinutes": offset_at_hour(hour)}
                assert not each.asked("SetUpdateSettings?node=self", settings)["error"]

        set_hour(12)
        for each in boxes:
            each.system.install(NEW)
        assert all(each.waits_for("night") for each in boxes)
        set_hour(3)
        [first] = cluster.until(lambda: [each for each in boxes if each.box.ended])
        [second] = set(boxes) - {first}
        cluster.until(lambda: second.waits_for("other_update"))

        with stalled_request(first):
            first.stop()
        cluster.until(lambda: second.waits_for("unhealthy"))
        (first.system.root / "run/reboot-required").unlink()
        first.system.record("boot", on_trial=True)
        first.start()
        cluster.until(lambda: second.waits_for("other_update"))

        first.system.fail(NEW)
        cluster.until(lambda: second.waits_for("failed_elsewhere"))
        for node in (second, old):
            troubles = node.asked("ListClusterTroubles")["troubles"]
            found = [(each["kind"], each["node"]) for each in troubles]
            assert found == [("kernel_failed", first.id())]

        second.system.install(NEWER)
        assert cluster.until(lambda: second.box.ended) == "reboot"
