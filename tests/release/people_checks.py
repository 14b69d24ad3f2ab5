"""Uses the accounts, links and settings that a release stored (see people.py), as their users do.

Each check takes a `Client` of stored_data.py.
"""

import io
import time
import zipfile
from urllib.parse import urlencode

from garage_lite.web.console.auth.second_factor import code_at
from tests.release.dataset import FAR_FUTURE, noise
from tests.release.features import LINK_SECONDS, content_md5
from tests.release.nodes import request
from tests.release.people import QUOTA_BYTES, family_file
from tests.web.console.visitor import Visitor

LONG_SESSIONS = (
    "import garage_lite.web.console.auth.sessions as x; "
    f"x.IDLE_SECONDS_MAX = x.AGE_SECONDS_MAX = {LINK_SECONDS}"
)
"""Run before a node starts, so that the stored sessions have not expired."""


def with_cookie(node, cookie):
    visitor = Visitor(node)
    visitor.cookie = cookie
    return visitor


def check_sessions(client):
    """The node must be the one that stored them, and must have run LONG_SESSIONS."""
    accounts = client.facts["accounts"]
    for name, cookie in accounts["sessions"].items():
        session = with_cookie(client.node, cookie).ask("GET", "/api/session")
        assert (session["name"], session["administrator"]) == (name, name in ("admin", "ada"))
    for name, cookie in accounts["endedSessions"].items():
        assert with_cookie(client.node, cookie).status == 401, name


def check_second_factor(node, factor):
    """Log in with the authenticator and with a recovery code. Return the logged-in visitor."""
    name, password, code = factor["name"], factor["password"], factor["recoveryCodes"][0]
    visitor = Visitor(node)
    visitor.log_in(name, password)
    assert visitor.status == 401
    assert visitor.log_in(name, password, code=factor["usedCode"]).status == 403
    # The next code is accepted too, and stays valid for longer on a slow machine.
    next_code = code_at(factor["secret"], int(time.time()) // 30 + 1)
    assert Visitor(node).log_in(name, password, code=next_code).status == 303
    assert visitor.log_in(name, password, code=code).status == 303
    assert visitor.ask("GET", "/api/session")["recoveryCodes"] == len(factor["recoveryCodes"]) - 1
    return visitor


def check_logins(client):
    node, accounts = client.node, client.facts["accounts"]
    ada, mia = (check_second_factor(node, factor) for factor in accounts["factors"])
    assert ada.call("GET", "/v2/GetClusterStatus").status == 200
    assert mia.call("GET", "/v2/GetClusterStatus").status == 403
    content = f"/api/objects/{client.bucket_id('family')}/content"
    assert mia.call("GET", content, key="mia/diary").body == family_file("mia/diary")
    assert mia.call("GET", content, key="papers/tax").status == 403
    for name, status in (("zoé o'hara", 303), ("disabled", 403), ("deleted", 403)):
        assert Visitor(node).log_in(name, accounts["password"]).status == status, name
    invited, form = Visitor(node), {"password": accounts["password"]}
    assert invited.call("POST", accounts["invitation"], form=form).status == 303
    assert invited.ask("GET", "/api/session")["name"] == "invited"


def check_rights(client):
    """The recorded answers have the reads that grants and policies allow and deny."""
    for user, path, status in (
        ("mia", "/family/mia/new", 200),
        ("mia", "/family/photos/new", 403),
        ("narrowed", "/family/mia/new", 403),
        ("noe", "/users/noe/new", 200),
        ("noe", "/users/mia/new", 403),
        ("policy", "/family/photos/new", 403),
        ("minio", "/users/new", 200),
        ("minio", "/family/new", 403),
        ("mia", "/mias/new", 200),
    ):
        assert client.status("PUT", path, b"new", user=user) == status, (user, path)
    assert client.status("PUT", "/mias/large", bytes(QUOTA_BYTES // 2), user="mia") == 403
    assert client.status("PUT", "/mias-second", user="mia") == 200
    assert client.status("PUT", "/noes", user="noe") == 403


def _entered(port, link):
    """Return the start of a link's address, to which a query parameter can be appended."""
    if "password" not in link:
        return f"{link['path']}?"
    assert request(port, "GET", link["path"]).status == 403
    reply = request(port, "POST", link["path"], body=urlencode({"password": link["password"]}))
    assert reply.status == 303
    return f"{link['path']}?{reply.headers['location'].partition('?')[2]}&"


def _use_link(client, link):
    port, key = client.node.s3_port, link["key"]
    at = _entered(port, link)
    if link["kind"] == "file":
        target = f"{at}file=" if "password" in link else link["path"]
        assert request(port, "GET", target).body == family_file(key)
    elif link["kind"] == "folder":
        archive = zipfile.ZipFile(io.BytesIO(request(port, "GET", f"{at}zip").body))
        (dog,) = (name for name in archive.namelist() if name.endswith("photos/2026/dog"))
        assert archive.read(dog) == family_file("photos/2026/dog")
        assert any("papers/" in name for name in archive.namelist()) == (key == "")
    else:
        room = link["limitBytes"] - link.get("receivedBytes", 0)
        assert request(port, "PUT", f"{at}name=new", body=noise("new", room + 1)).status == 413
        assert request(port, "PUT", f"{at}name=new", body=noise("new", room // 2)).status == 200


def check_link_kinds(client):
    links, port = client.facts["links"], client.node.s3_port
    assert {link["state"] for link in links} == {"valid", "revoked", "suspended", "changed"}
    for link in links:
        if link["state"] == "valid":
            _use_link(client, link)
        else:
            assert request(port, "GET", link["path"]).status == 404, link
    received = client.call("GET", "/family", query={"prefix": "mia/inbox/"})
    assert received.body.count(b"<Key>") == 3
    client.admin("UpdateAccount", {"name": "disabled", "disabled": False})
    client.call("PUT", "/family/changed", b"first content")
    for link in links:
        if link["state"] in ("suspended", "changed"):
            assert request(port, "GET", link["path"]).status == 200, link


def check_websites(client):
    """The node has no domain, so each bucket is served under its own name."""
    for name in client.facts["websites"]["buckets"]:
        assert request(client.node.web_port, "GET", "/", {"Host": name}).body == name.encode()


def check_lock_limits(client):
    replaced = {"query": {"versionId": client.facts["history"]["replaced"]}, "user": "safe"}
    assert client.status("DELETE", "/safe/file", **replaced) == 403
    assert client.call("GET", "/safe/file", **replaced).body == b"replaced"
    lock = {"x-amz-object-lock-mode": "GOVERNANCE", **content_md5(b"new")}
    lock["x-amz-object-lock-retain-until-date"] = FAR_FUTURE
    assert client.status("PUT", "/limited/new", b"new", headers=lock) in (400, 403)
    assert client.status("PUT", "/limited/new", b"new") == 200


def check_purge(client):
    """A version has the key that wrote it."""
    bucket, key = client.bucket_id("history"), client.credentials["keys"]["ada"][0]
    moment = client.facts["history"]["moment"]
    client.node.cli("bucket", "purge-writes", bucket, "--key", key, "--after", moment, "--yes")
    assert client.status("GET", "/history/junk") == 404
    assert client.call("GET", "/history/file").body == noise("history", 10_000)


def check_people(client):
    """Run every check that a restored backup passes too."""
    check_logins(client)
    check_link_kinds(client)
    check_rights(client)
    check_websites(client)
    check_lock_limits(client)
    check_purge(client)
