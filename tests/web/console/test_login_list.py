"""Tests remembered devices, and the ways to end logins, on running nodes."""

import re
import shutil

import pytest

from tests.e2e.client import Client
from tests.support.process import NodeProcess
from tests.web.console.visitor import PASSWORD, Visitor, new_member


def phone_of(node, name):
    phone = Visitor(node)
    assert phone.log_in(name, remember="yes").status == 303
    return phone


def remembered(visitor):
    (own,) = (each for each in visitor.ask("GET", "/api/sessions") if each["current"])
    return own["remembered"]


@pytest.mark.tier("medium")
def test_logins_are_ended_one_by_one_together_or_by_an_administrator(node):
    admin, own = Client(node), new_member(node, "lena")
    first, second = phone_of(node, "lena"), phone_of(node, "lena")
    assert remembered(first) and not remembered(own)
    own.ask("DELETE", f"/api/sessions/{first.ask('GET', '/api/session')['id']}")
    assert (own.status, first.status, second.status) == (200, 401, 200)
    own.ask("DELETE", "/api/sessions/all")
    assert (own.status, second.status) == (200, 401)
    admin.ask("POST", "/v2/EndAccountLogins", {"name": "Lena"})
    assert own.status == 401
    last, before = admin.ask("GET", "/api/audit")[:2]
    assert (last["action"], last["details"]["name"]) == ("EndAccountLogins", "Lena")
    assert (before["action"], before["account"]) == ("DELETE /api/sessions/all", "lena")


@pytest.mark.tier("slow")
def test_the_choice_to_remember_passes_every_form_and_replaces_no_password(node):
    link = node.asked("CreateAccount", {"name": "rita", "administrator": True})["invitation"]
    own, ticked = Visitor(node), b'name="remember" value="yes" checked'
    form = {"password": PASSWORD, "remember": "yes"}
    assert ticked in own.call("POST", link["path"], form=form | {"again": "x"}).body
    assert own.call("POST", link["path"], form=form).status == 303
    assert own.call("POST", "/v2/CreateAccount", {"name": "other"}).status == 403
    phone = phone_of(node, "rita")
    own.ask("POST", "/api/password", {"old": PASSWORD, "new": PASSWORD})
    assert remembered(own) and phone.status == 401
    phone = phone_of(node, "rita")
    code = own.add_factor().json["recoveryCodes"][0]
    assert remembered(own) and phone.status == 401
    assert ticked in phone.log_in("rita", "wrong", remember="yes").body
    page = phone.log_in("rita", remember="yes").body
    ticket = re.search(r'"ticket" value="(\w+)"', page.decode())[1]
    assert ticked in page and phone.status == 401
    assert phone.log_in("rita", "", ticket=ticket, code=code, remember="yes").status == 303
    node.kill()
    node.start()
    assert remembered(own) and remembered(phone)
    cookie = phone.cookie
    phone.call("POST", "/logout", form={})
    phone.cookie = cookie
    assert phone.status == 401


@pytest.mark.tier("slow")
def test_earlier_metadata_brings_back_no_login_that_was_ended(tmp_path):
    node, endings = NodeProcess(tmp_path), {
        "EndAccountLogins": {},
        "ResetAccount": {},
        "UpdateAccount": {"disabled": True},
        "DeleteAccount": {},
    }  # fmt: skip
    with node.running(stop=False):
        for name in (*endings, "stays"):
            new_member(node, name)
        phones = [phone_of(node, name) for name in (*endings, "stays")]
        node.stop()
        (store,) = tmp_path.rglob("metalog")
        shutil.copytree(store, tmp_path / "earlier")
        node.start()
        for name, fields in endings.items():
            node.asked(name, {"name": name, **fields})
        node.stop()
        shutil.rmtree(store)
        shutil.move(tmp_path / "earlier", store)
        node.start()
        assert [each["state"] for each in node.asked("ListAccounts")] == ["active"] * 5
        assert [phone.status for phone in phones] == [401, 401, 401, 401, 200]
