"""Tests for the exact output of `admin-token`."""

from __future__ import annotations

import json
from typing import Any

import pytest

from garage_lite.cli.remote.admin_token import changed_scope
from tests.cli.conftest import Cli, FakeNode
from tests.cli.sample_output import CREATED, text

TOKEN_ID = "78f9ddc4bbb8b24d55cbf4a5"
SECRET = f"{TOKEN_ID}.{'s' * 43}"


def token(**more: Any) -> dict[str, Any]:
    return {
        "id": TOKEN_ID,
        "created": CREATED,
        "name": "ui",
        "expiration": None,
        "expired": False,
        "scope": ["*"],
        **more,
    }


INFORMATION = text(f"""
    ==== ADMINISTRATION TOKEN INFORMATION ====
    Token ID:    {TOKEN_ID}
    Token name:  ui
    Created:     2026-12-01 00:46:50.354 +01:00
    Validity:    valid
    Expiration:  never

    Scope:       *
    """)


def test_create(node: FakeNode, cli: Cli) -> None:
    node.answers["CreateAdminToken"] = token(secretToken=SECRET)
    code, out, err = cli("admin-token", "create", "ui")
    assert (code, err) == (0, "")
    assert out == (
        "This is your secret bearer token, it will not be shown again by Garage:\n"
        f"\n  {SECRET}\n\n{INFORMATION}"
    )
    assert node.last("CreateAdminToken") == {"name": "ui"}


def test_create_quietly_with_all_options(node: FakeNode, cli: Cli) -> None:
    node.answers["CreateAdminToken"] = token(secretToken=SECRET)
    words = ("admin-token", "create", "-q", "--scope", "ListKeys, Metrics", "--expires-in", "1d")
    assert cli(*words) == (0, f"{SECRET}\n", "")
    asked = node.last("CreateAdminToken")
    assert asked.pop("expiration").endswith("+00:00") and asked == {
        "scope": ["ListKeys", "Metrics"]
    }


def test_create_has_one_output_format(node: FakeNode, cli: Cli) -> None:
    node.answers["CreateAdminToken"] = token(secretToken=SECRET)
    assert cli("admin-token", "create", "-q", "--json")[:2] == (1, "")
    assert not node.asked
    assert json.loads(cli("admin-token", "create", "--json")[1]) == token(secretToken=SECRET)


def test_list(node: FakeNode, cli: Cli) -> None:
    node.answers["ListAdminTokens"] = [
        token(scope=["ListKeys", "Metrics"], expiration=CREATED),
        token(id=None, created=None, name="admin_token (from daemon configuration)"),
        token(expired=True, name="old", expiration=CREATED),
    ]
    assert cli("admin-token", "list")[1] == text(f"""
        ID                        Created     Name                                     Expiration                      Scope
        -                         -           admin_token (from daemon configuration)  never                           *
        {TOKEN_ID}  2026-12-01  ui                                       2026-12-01 00:46:50.354 +01:00  ListKeys, ... (2)
        {TOKEN_ID}  2026-12-01  old                                      expired                         |
        """)  # noqa: E501


def test_info_with_several_scopes(node: FakeNode, cli: Cli) -> None:
    node.answers["GetAdminTokenInfo"] = token(scope=["ListKeys", "Metrics"], expired=True)
    out = cli("admin-token", "info", "ui")[1]
    assert out.endswith("\n\nScope:       ListKeys\n             Metrics\n")
    assert "\nValidity:    EXPIRED\n" in out
    assert node.last("GetAdminTokenInfo") == {"search": "ui"}


@pytest.mark.parametrize(
    ("words", "body"),
    [
        (("rename", "ui", "dashboard"), {"name": "dashboard"}),
        (("set", "ui", "--never-expires"), {"neverExpires": True}),
        (("set", "ui", "--scope", "+Metrics,ListKeys"), {"scope": ["*", "Metrics", "ListKeys"]}),
        (("set", "ui", "--scope", "-*"), {"scope": []}),
        (("set", "ui", "--scope=Metrics"), {"scope": ["Metrics"]}),
    ],
)
def test_changes(node: FakeNode, cli: Cli, words: tuple[str, ...], body: Any) -> None:
    node.answers["GetAdminTokenInfo"] = node.answers["UpdateAdminToken"] = token()
    assert cli("admin-token", *words) == (0, INFORMATION, "")
    assert node.last("UpdateAdminToken") == {"id": TOKEN_ID, "body": body}


def test_names_are_added_once_and_taken_away() -> None:
    assert changed_scope(["a"], "+b, a,b") == ["a", "b"]
    assert changed_scope(["a", "b", "a"], "-a, c") == ["b"]
    assert changed_scope(["a"], "b,c") == ["b", "c"]


def test_delete_asks_first(node: FakeNode, cli: Cli) -> None:
    node.answers |= {"GetAdminTokenInfo": token(), "DeleteAdminToken": None}
    assert cli("admin-token", "delete", "ui") == (
        1,
        "",
        f"Error: Add the --yes flag to delete API token `ui` ({TOKEN_ID})\n",
    )
    done = (0, "Admin API token has been deleted.\n", "")
    assert cli("admin-token", "delete", "ui", "--yes") == done
    assert node.last("DeleteAdminToken") == {"id": TOKEN_ID}


def test_delete_expired(node: FakeNode, cli: Cli) -> None:
    node.answers |= {
        "ListAdminTokens": [token(), token(name="old", expired=True)],
        "DeleteExpiredAdminTokens": [{"id": TOKEN_ID, "name": "old"}],
    }
    code, out, err = cli("admin-token", "delete-expired")
    assert (code, out) == (1, "") and "would delete 1 admin API tokens" in err
    assert cli("admin-token", "delete-expired", "--yes")[1] == (
        f"Deleting token `old` ({TOKEN_ID})\n1 admin API tokens have been deleted.\n"
    )
