"""A host and its guest as real nodes."""

import os
import re

from tests.release.nodes import ROOT, TreeNode
from tests.services.backup.machine import Machine

CONTENT = os.urandom(6_000_000)


def shown(output):
    return re.findall(r"^    (\S.*)$", output, re.M)


def machine_in(stack, directory):
    directory.mkdir()
    machine = Machine(directory)
    stack.callback(machine.kill)
    return machine


def befriended(stack, directory, tree=ROOT):
    """Return a host, a guest that has not backed up yet, its passphrase and its recovery code."""
    host, guest = TreeNode(directory / "host", copies=1), machine_in(stack, directory / "guest")
    stack.callback(host.kill)
    host.tree = tree
    host.start()
    host.apply_layout(1, host.role("home"))
    guest.set_up()
    guest.call("PUT", "file", CONTENT)
    invitation = host.asked("InviteFriend", {"name": "anna", "space": 10**8})["code"]
    return host, guest, *shown(guest.cli("friend", "add", invitation, "--name", "ben"))


def back_up(guest):
    for _ in range(2):  # The first request may only wait for a run that has begun.
        guest.cli("backup", "run", "friend:ben", timeout=120)
