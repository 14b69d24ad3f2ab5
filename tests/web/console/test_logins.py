"""Tests invitations, logins, second factors and their limits on a running node."""

import re
import time
import unicodedata

import pytest

from garage_lite.core.model.accounts import Account
from garage_lite.web.console.auth.second_factor import after_use, code_at, new_factor
from tests.e2e.browser import PASSWORD as NODE_PASSWORD
from tests.e2e.client import Client
from tests.support.process import NodeProcess
from tests.web.console.visitor import PASSWORD, Visitor, new_member

RFC_SECRET = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"


def test_codes_are_those_of_rfc_6238_and_survive_a_clock_that_was_ahead():
    factor = after_use(new_factor(RFC_SECRET, []), "081 804", 1111111109)
    assert after_use(factor, "081804", 1111111109) is None
    assert after_use(factor, "２８７０８２", 59) is not None
    assert after_use(factor, "287082", 59 + 60) is None


def test_a_link_works_once_also_as_it_is_pasted(node):
    url = node.cli("account", "create", "Zoé O’Hara").split()[-1]
    path = url.removeprefix(f"http://127.0.0.1:{node.admin_port}")
    zoe, other = Visitor(node, "127.0.1.1"), Visitor(node, "127.0.1.2")
    assert b"Zo\xc3\xa9 O&#x27;Hara" in zoe.call("GET", path + ").").body
    assert zoe.call("POST", path, form={"password": "short"}).status == 400
    assert zoe.call("POST", path, form={"password": PASSWORD, "again": "other"}).status == 400
    assert zoe.call("POST", path, form={"password": PASSWORD}).status == 303
    assert other.call("POST", path, form={"password": PASSWORD + "2"}).status == 404
    typed = unicodedata.normalize("NFD", f"{PASSWORD} ").replace("'", "’")
    assert other.log_in(" zoe\u0301  o'hara ", typed).status == 303
    assert Client(node).ask("GET", "/api/audit")[1]["account"] == "Zoé O'Hara"
    zoe.ask("POST", "/api/password", {"old": PASSWORD, "new": PASSWORD + "2"})
    assert (zoe.status, other.status) == (200, 401)
    node.asked("ResetAccount", {"name": "zoé o'hara"})
    assert (zoe.status, other.log_in("Zoé O'Hara", PASSWORD + "2").status) == (401, 403)


@pytest.mark.parametrize("name", ["", "admin", "ADMIN ", "<b>", "a/b", "a*", "a" * 129])
def test_an_invalid_name_is_refused(node, name):
    with pytest.raises(AssertionError, match=r"account\.(invalid_name|reserved)"):
        node.asked("CreateAccount", {"name": name})


@pytest.mark.parametrize(("name", "password"), [("tom", PASSWORD), ("admin", NODE_PASSWORD)])
def test_a_second_factor_is_needed_and_each_code_works_once(node, name, password):
    first, second = Visitor(node), Visitor(node, f"127.0.2.{len(name)}")
    if name != "admin":
        new_member(node, name)
    earlier = Visitor(node)
    assert first.log_in(name, password).status == earlier.log_in(name, password).status == 303
    secret, step = first.ask("GET", "/api/second-factor")["secret"], int(time.time()) // 30
    fields = {"password": password, "secret": secret}
    assert first.call("POST", "/api/second-factor", fields | {"code": "x"}).status == 400
    added = first.ask("POST", "/api/second-factor", fields | {"code": code_at(secret, step)})
    assert (first.status, earlier.status) == (200, 401)
    recovery = added["recoveryCodes"][0].lower().replace("-", " ")
    ticket = re.search(r'"ticket" value="(\w+)"', second.log_in(name, password).body.decode())[1]
    assert second.status == 401
    assert second.log_in(name, "", ticket="", code=recovery).status == 403
    assert second.log_in(name, "", ticket=ticket, code=code_at(secret, step)).status == 403
    assert second.log_in(name, "", ticket=ticket, code=code_at(secret, step + 1)).status == 303
    assert second.log_in(name, password, code=recovery).status == 303
    node.kill()
    node.start()
    assert second.ask("GET", "/api/session")["recoveryCodes"] == 9
    assert Visitor(node).log_in(name, password, code=recovery).status == 403
    assert (first.status, earlier.status) == (200, 401)
    for wrong in (None, "", "000000x", recovery, code_at(secret, step + 1)):
        assert second.remove_factor(wrong, password).status == 403
    assert first.remove_factor(added["recoveryCodes"][1], "wrong").status == 403
    assert first.remove_factor(added["recoveryCodes"][1], password).status == 200
    assert Visitor(node).log_in(name, password).status == 303


def test_replacing_a_factor_needs_its_code_and_ends_the_other_logins(node):
    own, other, begun = new_member(node, "mover"), Visitor(node), Visitor(node)
    own.address = "127.0.4.1"
    old = own.add_factor().json["recoveryCodes"]
    assert other.log_in("mover", code=old[0]).status == 303
    ticket = re.search(r'"ticket" value="(\w+)"', begun.log_in("mover").body.decode())[1]
    assert own.add_factor().status == own.add_factor(oldCode=old[0]).status == 403
    assert other.status == 200
    new = own.add_factor(oldCode=old[1]).json["recoveryCodes"]
    assert (own.status, other.status) == (200, 401)
    assert len(own.ask("GET", "/api/sessions")) == 1
    assert begun.log_in("mover", "", ticket=ticket, code=new[0]).status == 403
    assert own.remove_factor(old[2]).status == 403


@pytest.mark.tier("slow")
def test_guessing_a_code_to_remove_the_factor_shares_the_limit_of_the_login(node):
    own = new_member(node, "limited")
    code, own.address = own.add_factor().json["recoveryCodes"][0], "127.0.5.1"
    assert {own.remove_factor("123").status for _ in range(10)} == {403}
    assert own.remove_factor(code).status == own.log_in("limited", code=code).status == 429


def test_an_administrator_with_a_factor_is_reset_only_by_someone_else(node):
    own = new_member(node, "careful", administrator=True)
    assert own.add_factor().status == 200
    refusal = own.call("POST", "/v2/ResetAccount", {"name": " CAREFUL"}, password=PASSWORD)
    assert refusal.status == 403 and "your own account" in refusal.json["message"]
    assert node.asked("GetAccountInfo?name=careful")["secondFactor"]
    assert not node.asked("ResetAccount", {"name": "careful"})["secondFactor"]
    assert own.status == 401


def test_ending_the_logins_does_not_undo_a_concurrent_change_of_the_password():
    account = Account("ann", 1).with_settings(10, password="old")
    ended = account.with_logins_ended()
    assert ended.login_stamp != account.login_stamp and ended.settings.get("password") == "old"
    assert ended.merge(account.with_settings(20, password=None)).settings.get("password") is None
    # A release gave sessions the same stamp, so an update ends none.
    assert account.with_settings(30, second_factor={"secret": "A"}).login_stamp == 10


def test_guessing_is_limited_by_address_and_by_account(node):
    owner, _ = new_member(node, "target"), new_member(node, "guesser")
    for address in ("127.0.3.1", "127.0.3.2"):
        guesser = Visitor(node, address)
        assert {guesser.log_in("target", "wrong").status for _ in range(9)} == {403}
        assert guesser.log_in("guesser").status == 303
        assert guesser.log_in("target", "wrong").status == 429
        assert guesser.call("GET", "/welcome", code="a").status == 429
    assert Visitor(node, "127.0.3.3").log_in("TARGET").status == 429
    assert Visitor(node, "127.0.3.3").log_in("guesser").status == 303
    assert owner.log_in("target").status == 303


REMOVALS = {
    "UpdateAccount": {"disabled": True},
    "SetAccountAdministrator": {"enabled": False},
    "DeleteAccount": {},
}


def remove_administrators(node):
    for each in node.asked("ListAccounts"):
        if each["administrator"]:
            node.asked("DeleteAccount", {"name": each["name"]})


@pytest.mark.parametrize("operation", REMOVALS)
def test_admin_can_remove_the_only_named_administrator(node, operation):
    remove_administrators(node)
    boss, admin = new_member(node, operation, administrator=True), Visitor(node)
    admin.log_in("admin", NODE_PASSWORD)
    assert boss.call("GET", "/v2/GetClusterStatus").status == 200
    fields = {"name": operation, **REMOVALS[operation]}
    admin.ask("POST", f"/v2/{operation}", fields, password=NODE_PASSWORD)
    assert boss.call("GET", "/v2/GetClusterStatus").status in (401, 403)
    with pytest.raises(AssertionError, match=r"account\.node_admin"):
        node.asked(operation, fields | {"name": "admin"})


def test_while_admin_has_no_password_the_last_administrator_can_only_be_disabled(node):
    remove_administrators(node)
    boss, disable = new_member(node, "boss", administrator=True), {"name": "Boss", "disabled": True}
    node.cli("reset-admin")
    try:
        for operation in ("SetAccountAdministrator", "DeleteAccount"):
            with pytest.raises(AssertionError, match=r"account disable.*account\.last_admin"):
                node.asked(operation, {"name": "boss", **REMOVALS[operation]})
        refusal = boss.call("POST", "/v2/UpdateAccount", disable)
        assert refusal.status == 400 and "last administrator" in refusal.json["message"]
        assert boss.status == 200
        assert node.asked("UpdateAccount", disable)["state"] == "disabled"
        assert boss.status == 401
        node.asked("UpdateAccount", disable | {"disabled": False})
        node.asked("CreateAccount", {"name": "deputy", "administrator": True})
        assert boss.log_in("boss").status == 303
        assert boss.ask("POST", "/v2/UpdateAccount", disable)["state"] == "disabled"
    finally:
        Visitor(node).call("GET", "/login")  # applies the reset
        node.claim()


def test_a_restored_backup_has_the_accounts_and_their_keys(node, tmp_path):
    key = new_member(node, "kept").ask("POST", "/v2/CreateKey", {})
    node.cli("backup", "create", str(tmp_path / "backup"), timeout=120)
    restored = NodeProcess(tmp_path)
    restored.cli("backup", "restore", str(tmp_path / "backup"), timeout=120)
    with restored.running(lay_out=False, stop=False):
        visitor = Visitor(restored)
        assert visitor.log_in("kept").status == 303
        assert visitor.ask("GET", "/v2/ListKeysInfo")[0]["accessKeyId"] == key["accessKeyId"]


def test_a_limited_token_can_not_widen_its_rights(node, monkeypatch):
    node.asked("CreateAccount", {"name": "chief", "administrator": True})
    scope = ["CreateAccount", "ResetAccount", "CreateKey"]
    token = node.asked("CreateAdminToken", {"name": "portal", "scope": scope})["secretToken"]
    monkeypatch.setattr("tests.support.process.ADMIN_TOKEN", token)
    assert node.asked("CreateAccount", {"name": "plain"})["state"] == "invited"
    requests = ({"name": "x", "administrator": True}, {"name": "chief"}, {"account": "chief"})
    for operation, fields in zip(scope, requests, strict=True):
        with pytest.raises(AssertionError, match="scope"):
            node.asked(operation, fields)


def test_resetting_the_nodes_password_removes_its_second_factor_and_keeps_members(node):
    admin, member = Visitor(node), new_member(node, "stays")
    admin.log_in("", NODE_PASSWORD)
    code = code_at(RFC_SECRET, int(time.time()) // 30)
    admin.ask(
        "POST",
        "/api/second-factor",
        {"password": NODE_PASSWORD, "secret": RFC_SECRET, "code": code},
    )
    node.cli("reset-admin")
    assert b'href="/setup"' in Visitor(node).call("GET", "/login").body
    assert (admin.status, member.status) == (401, 200)
    node.claim()
    assert admin.log_in("admin", NODE_PASSWORD).status == 303
