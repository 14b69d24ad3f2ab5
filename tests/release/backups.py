"""Writes the pinned nodes that have scheduled backups: two friends, and a node with a loss.

Each function returns the entries of its directory that are to be archived, and their manifest.
Backups keep their last 100 generations, so a run on a later date removes none.
"""

import hashlib
import shutil

import pytest

from tests.e2e.browser import PASSWORD
from tests.release.dataset import MIB, Dataset, noise, text
from tests.release.features import LINK_SECONDS, SSE_S3, WEBHOOK
from tests.release.nodes import TreeNode, post_form
from tests.release.people import add_second_factor, utc_between_writes
from tests.support.stored_blocks import pack_files
from tests.support.waiting import until
from tests.web.console.visitor import Visitor

FRIEND_ADDRESSES = {"owner": ("127.21.1.1", 11_901), "host": ("127.21.1.2", 11_901)}
"""Friends find each other only at these addresses, so the tests use them too."""
FOLDER = "usb"
PASSPHRASE = "The owner's own passphrase, é"
SPACE_BYTES = 50 * MIB
_KEEP = ("--keep-last", "100")
_LONG_INVITATIONS = (
    "import garage_lite.services.friends.operations as x; "
    f"x._INVITATION_SECONDS_MAX = {LINK_SECONDS}"
)
_CHANGES = (
    {
        "kept/inline": b"never changed",
        "kept/blocks": text("kept", 2 * MIB + 5),
        "kept/été 2026.txt": noise("unicode", 5000),
        "empty": b"",
        "encrypted": noise("encrypted", 6000),
        "changed": noise("changed 1", 9000),
        "deleted": noise("deleted", 7000),
        "returns": noise("returns 1", 4000),
    },
    {"changed": noise("changed 2", 9000), "returns": None, "added": noise("added", 8000)},
    {"changed": b"now inline", "deleted": None, "returns": noise("returns 2", 4000)},
)
"""What happens to the objects before each generation. None deletes an object."""


def friend_node(directory, address, copies=1):
    node, (host, port) = TreeNode(directory, copies), address
    node.extra_settings = "rpc_bind_outgoing = true\n"
    node.configure(bind=host, rpc=port, public=f"{host}:{port}")
    return node


def set_up(node):
    """Start a node, and return a data set with a key and the bucket `files`."""
    node.start()
    node.apply_layout(1, node.role("home"))
    data = Dataset(node)
    key = node.create_key("owner")
    data.credentials["keys"]["owner"] = [key.access_key, key.secret_key]
    data.call("PUT", "/files")
    return data


def until_backed_up(node):
    """Wait until every destination has had its first run, and no run is in progress."""

    def is_idle():
        status = node.asked("GetBackupStatus")
        return not status["isRunning"] and all(each["lastGood"] for each in status["destinations"])

    until(is_idle, log=node.log_tail)


def _schedule(node, destination):
    fields = {"destination": destination, "add": True, "retention": {"last": 100}}
    node.asked("SetBackupSchedule", fields | {"encrypt": True, "passphrase": PASSPHRASE})
    until_backed_up(node)


def _write_generations(data, destinations):
    """Back up each state of `_CHANGES`. Return a time after each, and the hashes of its files."""
    files, generations = {}, []
    for changes in _CHANGES:
        for name, content in changes.items():
            path = f"/files/{name}"
            if content is None:
                data.call("DELETE", path)
                data.expect(path, 404)
                del files[name]
            else:
                data.call("PUT", path, content, headers=SSE_S3 if name == "encrypted" else None)
                data.expect(path, content=content)
                files[name] = hashlib.sha256(content).hexdigest()
        for destination in destinations:
            if generations:
                data.node.cli("backup", "run", destination, timeout=120)
            else:
                _schedule(data.node, destination)
        generations.append({"to": utc_between_writes(), "files": dict(files)})
    return generations


def _claim_with_second_factor(node):
    code = node.cli("setup-code", "--directory", str(node.directory / "meta")).strip()
    assert post_form(node, "/setup/claim", code=code, password=PASSWORD).status == 303
    visitor = Visitor(node)
    assert visitor.log_in("admin", PASSWORD).status == 303
    return add_second_factor(visitor, "admin", PASSWORD)


def write_friends(directory):
    """The owner backs up to the host and to an encrypted folder. The host has an open invitation,
    and its own administrator has a second factor."""
    owner, host = (friend_node(directory / name, at) for name, at in FRIEND_ADDRESSES.items())
    host.preamble = _LONG_INVITATIONS
    (directory / FOLDER).mkdir()
    try:
        data, _ = set_up(owner), set_up(host)
        code = host.asked("InviteFriend", {"name": "anna", "space": SPACE_BYTES})["code"]
        owner.asked("AddFriend", {"code": code, "name": "ben", "space": SPACE_BYTES})
        generations = _write_generations(data, ["friend:ben", str(directory / FOLDER)])
        invited = {"name": "cleo", "space": SPACE_BYTES, "expiresInSecs": LINK_SECONDS}
        manifest = {
            "friends": FRIEND_ADDRESSES,
            "passphrase": PASSPHRASE,
            **owner.asked("GetFriendRecoveryCode", {"name": "ben"}),
            "invitation": host.asked("InviteFriend", invited)["code"],
            "factor": _claim_with_second_factor(host),
            "generations": generations,
            "credentials": data.credentials,
            "answers": data.record(),
        }
        owner.stop()
        host.stop()
    finally:
        owner.kill()
        host.kill()
    names = [f"{name}/{part}" for name in FRIEND_ADDRESSES for part in ("meta", "data")]
    return [*names, FOLDER], manifest


def _write_node_settings(node):
    """Set up alerts and dynamic DNS, at an address where nothing listens."""
    url = "http://{}:{}".format(*WEBHOOK)
    node.asked("UpdateAlertSettings", {"language": "fr", "webhook": {"url": f"{url}/alerts"}})
    provider = {"server": url, "username": "anna", "secret": "dns-secret", "checkUrl": f"{url}/ip"}
    node.asked("SetDynamicDns", {"name": "home.example.org", "ipv6": False, **provider})


def reported_losses(node):
    (found,) = node.asked("ListLosses?node=self")["success"].values()
    return {loss["kind"]: loss for loss in found["losses"]}


def write_loss(directory):
    """The node went back to a snapshot and lost a pack. Its backup has the complete generation from
    before that, and an incomplete one."""
    node, folder = TreeNode(directory / "node", copies=1), directory / FOLDER
    files = {name: noise(name, 9000) for name in ("damaged", "intact", "forgotten")}
    try:
        data = set_up(node)
        _write_node_settings(node)
        data.call("PUT", "/files/damaged", files["damaged"])
        (first_pack,) = pack_files(node.directory / "data")
        node.stop()
        node.start()
        data.call("PUT", "/files/intact", files["intact"])
        node.cli("meta", "snapshot")
        data.call("PUT", "/files/forgotten", files["forgotten"])
        node.cli("backup", "create", str(folder), *_KEEP)
        node.stop()
        metalog = node.directory / "meta/metalog"
        newer = metalog.rename(directory / "newer")
        shutil.copytree(next((newer / "snapshots").iterdir()), metalog)
        first_pack.unlink()
        node.start()
        until(
            lambda: reported_losses(node).get("missing_blocks", {}).get("objects"),
            log=node.log_tail,
        )
        with pytest.raises(AssertionError, match="incomplete"):
            node.cli("backup", "create", str(folder))
        data.expect("/files/intact", content=files["intact"])
        data.expect("/files/forgotten", 404)
        manifest = {
            "addresses": [WEBHOOK],
            "losses": reported_losses(node),
            "files": {name: hashlib.sha256(each).hexdigest() for name, each in files.items()},
            "alerts": node.asked("GetAlertSettings"),
            "dynamicDns": node.asked("GetDynamicDns"),
            "credentials": data.credentials,
            "answers": data.record(),
        }
        node.stop()
    finally:
        node.kill()
    return ["node/meta", "node/data", FOLDER], manifest
