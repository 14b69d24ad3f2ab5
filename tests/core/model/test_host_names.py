"""Tests which bucket holds a host name, and which names are refused."""

from itertools import permutations

import pytest

from garage_lite.core.errors import HostNameTaken
from garage_lite.core.model.host_names import Claim, HostConflict, HostRules, NodeHosts

BOX = NodeHosts("box.test", "", machine="attic", names=("files.example.net",))
GARAGE = NodeHosts(web_root="web.example.org", s3_root="s3.example.org", machine="vm.example.org")
BOTH = HostRules((BOX, GARAGE))


def catalog(*names):
    """Return the claims of one bucket for each name, oldest first. `*` marks a website, and
    `ann/` a bucket that this member created."""
    found = {}
    for since, text in enumerate(names):
        creator, _, alias = text.rstrip("*").rpartition("/")
        found[alias] = Claim(since, alias, alias.encode(), text.endswith("*"), creator)
    return found


def refusal(alias, *existing, member=""):
    try:
        new = Claim(0, alias, b"new", False, member)
        BOTH.check_alias(new, catalog(*existing).get, by_member=bool(member))
    except HostNameTaken as error:
        return error.message.code
    return None


@pytest.mark.parametrize(
    "pair",
    [
        ("blog", "blog.box.test"),
        ("blog", "blog.web.example.org"),
        ("www.example.com", "www.example.com.web.example.org"),
    ],
)
def test_a_name_that_leads_to_another_website_is_refused_in_either_order(pair):
    for first, second in permutations(pair):
        assert refusal(second, f"{first}*", member="ann") == "host.taken"
        assert refusal(second, first, member="ann") == "host.taken"
        assert refusal(second, f"{first}*") == "host.taken_by"
        assert refusal(second, f"ann/{first}") == "host.taken_by"
        assert refusal(second, first) is None


@pytest.mark.parametrize(
    "name",
    """box.test console.box.test garage.local garage-2.local nas.local garage.fritz.box attic
    attic.lan attic-2.tail1.ts.net localhost files.example.net vm.example.org web.example.org
    s3.example.org photos.s3.example.org""".split(),  # noqa: SIM905
)
def test_only_an_administrator_gives_a_bucket_a_name_of_a_node(name):
    assert refusal(name, member="ann") == "host.reserved"
    assert refusal(name) is None


@pytest.mark.parametrize("name", ["recipes", "recipes.box.test", "ann.example.com", "my.home"])
def test_a_member_gets_a_free_name(name):
    assert refusal(name, "blog*", "photos", member="ann") is None


def test_a_member_takes_no_host_that_s3_uses():
    assert refusal("a.b.box.test", "a.b", member="ann") == "host.taken"
    rules = HostRules((NodeHosts("box.test", names=("s3.box.test",)),))
    with pytest.raises(HostNameTaken, match=r"s3\.box\.test is reserved"):
        rules.check_alias(Claim(0, "s3", b"new", False, "ann"), {}.get, by_member=True)


def test_names_below_a_root_that_s3_and_websites_share_are_free():
    rules = HostRules((NodeHosts(web_root="example.org", s3_root="example.org"),))
    claims = catalog("blog*").get
    rules.check_alias(Claim(0, "recipes", b"new", False, "ann"), claims, by_member=True)
    with pytest.raises(HostNameTaken, match="another bucket"):
        rules.check_alias(Claim(0, "blog.example.org", b"new", False, ""), claims, by_member=True)


@pytest.mark.parametrize(
    ("names", "holder"),
    [
        (["blog*", "ann/blog.box.test*"], "blog"),
        (["blog.box.test*", "ann/blog*"], "blog.box.test"),
        (["ann/blog*", "blog.box.test*"], "blog.box.test"),
        (["ann/blog*", "bob/blog.box.test*"], "blog"),
        (["blog", "blog.box.test*"], "blog.box.test"),
        (["ann/blog.box.test", "blog*"], "blog"),
        (["ann/blog", "ann/blog.box.test*"], "blog.box.test"),
        (["blog", "ann/blog.box.test*"], None),
    ],
)
def test_the_same_website_holds_a_host_on_every_node(names, holder):
    for nodes in permutations((BOX, GARAGE)):
        found = HostRules(nodes).holder("blog.box.test", catalog(*names).get)
        assert (found and found.alias) == holder


FULL = "shop.web.example.org"


@pytest.mark.parametrize(
    ("names", "holder"),
    [
        ([f"{FULL}*"], FULL),
        ([f"ann/{FULL}*"], FULL),
        (["shop", f"{FULL}*"], FULL),
        ([f"{FULL}*", "shop*"], "shop"),
        (["shop*", f"{FULL}*"], "shop"),
        ([f"ann/{FULL}*", "shop*"], "shop"),
        ([f"ann/{FULL}*", "bob/shop*"], "shop"),
        ([f"ann/{FULL}*", "shop"], None),
        ([f"{FULL}*", "ann/shop*"], FULL),
        (["ann/shop*", f"{FULL}*"], "shop"),
        ([FULL, "ann/shop*"], "shop"),
    ],
)
def test_a_full_name_below_the_root_is_a_fallback_and_the_loser_is_reported(names, holder):
    claims, rules = catalog(*names), HostRules((GARAGE,))
    found = rules.holder(FULL, claims.get)
    assert (found and found.alias) == holder
    lost = [(FULL, alias) for alias, each in claims.items() if each.is_site and alias != holder]
    assert [each[:2] for each in rules.conflicts(claims, claims.get)] == lost


@pytest.mark.parametrize("other", [NodeHosts("box.test"), NodeHosts(web_root="")])
def test_an_older_full_name_that_another_listener_serves_holds_its_host(other):
    claims = catalog(f"{FULL}*", "shop*")
    assert HostRules((GARAGE, other)).holder(FULL, claims.get).alias == FULL


def test_conflicts_name_the_holder():
    claims = catalog("blog*", "blog.box.test*", "tax", "ann/tax.box.test*", "ann/box.test*")
    assert list(HostRules((BOX,)).conflicts(claims, claims.get)) == [
        HostConflict("blog.box.test", "blog.box.test", "blog"),
        HostConflict("tax.box.test", "tax.box.test", "tax"),
        HostConflict("box.test", "box.test", None),
    ]
