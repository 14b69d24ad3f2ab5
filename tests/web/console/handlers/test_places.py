"""Tests the places that the sidebar lists, on a real node."""

import shutil

import pytest

from tests.e2e.browser import PASSWORD
from tests.web.console.visitor import Visitor, with_space

pytestmark = pytest.mark.tier("slow")


def listed(visitor, **query):
    found = visitor.ask("GET", "/api/places", **query)
    return [(each["name"], each["folder"]) for each in found["places"]], found["hasMore"]


def test_each_person_has_their_own_places_and_an_operator_only_the_first(node):
    owner = Visitor(node)
    owner.log_in("", PASSWORD)
    family = node.asked("CreateBucket", {"globalAlias": "family", "withBin": True})["id"]
    plain = node.asked("CreateBucket", {"globalAlias": "backups"})["id"]
    zoe, private = with_space(node, "zoe", quota=1000)
    for folder in ("Papers/Taxes/", "Été/"):
        grant = {"name": "zoe", "bucketId": family, "folder": folder, "access": "write"}
        node.asked("AllowBucketAccount", grant)
    zoe.ask("PUT", f"/api/objects/{private}/content", bytes(250), key="a")

    hers = [("zoe-private", ""), ("family", "Été/"), ("family", "Papers/Taxes/")]
    assert listed(zoe) == listed(zoe, bucket=plain) == (hers, False)
    shown = zoe.ask("GET", "/api/places")
    assert [each["isOwn"] for each in shown["places"]] == [True, False, False]
    assert shown["space"] == {"free": 750, "usedShare": 0.25}

    assert listed(owner) == ([("backups", ""), ("family", "")], False)
    assert listed(owner, bucket=private)[0][-1] == ("zoe-private", "")
    shown = owner.ask("GET", "/api/places")
    assert [each["hasBin"] for each in shown["places"]] == [False, True]
    assert 0 < shown["space"]["free"] <= shutil.disk_usage(node.directory).total

    ids = [node.asked("CreateBucket", {"globalAlias": f"app-{n}"})["id"] for n in range(10)]
    first = [(f"app-{n}", "") for n in range(8)]
    assert listed(owner) == listed(owner, bucket=ids[0]) == (first, True)
    assert listed(owner, bucket=family) == ([*first, ("family", "")], True)
