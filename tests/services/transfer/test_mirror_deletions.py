"""A mirror deletes no copy that is still needed: not on a server that alters keys, and not while
the source may have lost objects."""

import re
import unicodedata
from urllib.parse import unquote

import pytest

from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.mirror.names import KeyFilter, as_path
from tests.services.transfer import proxy as faults
from tests.services.transfer.mirror_pair import p
from tests.services.transfer.proxy import ALWAYS

__all__ = ["p"]


def ignoring_case():
    spellings = {}
    return lambda key: spellings.setdefault(key.lower(), key)


SERVERS = {
    "leading slashes": (lambda key: key.lstrip("/"), "/files/{}"),
    "double slashes": (lambda key: re.sub("/+", "/", key), "files//{}"),
    "dot segments": (as_path, "files/old/.././{}"),
    "lower case": (str.lower, "Files/{}"),
    "NFC": (lambda key: unicodedata.normalize("NFC", key), "cle\u0301/{}"),
    "NFD": (lambda key: unicodedata.normalize("NFD", key), "cl\u00e9/{}"),
    "backslashes": (lambda key: key.replace("\\", "/"), "files\\{}"),
}


@pytest.fixture
def stores_as(p, monkeypatch):
    """Return a function that makes the mirror's server store each key as `rename(key)`."""
    locate = Endpoint.locate

    def set_rule(rename):
        def renamed(self, bucket, key, *rest, **options):
            key = rename(key) if self.url == p.proxy.url else key
            return locate(self, bucket, key, *rest, **options)

        monkeypatch.setattr(Endpoint, "locate", renamed)

    return set_rule


@pytest.mark.parametrize("prefix", ["", "box/"])
@pytest.mark.parametrize("server", SERVERS)
async def test_renamed_copies_stay_and_deletions_still_propagate(p, stores_as, server, prefix):
    rename, pattern = SERVERS[server]
    stores_as(rename)
    keys = [*map(pattern.format, range(4)), "plain", "zebra"]

    async def check(run):
        assert run.error is None
        assert set(await p.copies()) == {rename(prefix + key) for key in keys}
        return run.report

    for key in keys:
        await p.put(key, b"x")
    await check(await p.add(delete=True, remote_prefix=prefix))
    for _ in range(2):
        report = await check(await p.run())
        assert (report.sum().unchanged, p.proxy.count("PUT"), p.proxy.count("DELETE")) == (6, 0, 0)
    renamed = sum(rename(prefix + key) != prefix + key for key in keys)
    assert sum(note.count for note in report.notes) == renamed
    for key in (keys.pop(), keys.pop(0)):
        await p.local.delete("src", key)
    await p.put(keys[0], b"changed")
    assert (await check(await p.run())).sum().deleted == 2
    assert (await p.copies())[rename(prefix + keys[0])] == b"changed"


async def test_an_unknown_renaming_keeps_every_object_that_may_be_a_copy(p, stores_as):
    stores_as(unquote)
    for key, body in {"a%41": b"1", "same size": b"2", "other size": b"33"}.items():
        await p.put(key, body)
    await p.add(delete=True)
    for key in ("same size", "other size"):
        await p.local.delete("src", key)
    run = await p.run()
    assert await p.copies() == {"aA": b"1", "same size": b"2"}
    assert run.error is None and "were not deleted" in run.report.notes[-1].message


async def test_a_key_that_changes_its_case_keeps_its_copy(p, stores_as):
    stores_as(ignoring_case())
    await p.put("Photo")
    await p.add(delete=True)
    await p.local.delete("src", "Photo")
    await p.put("photo")
    assert (await p.run()).error is None
    assert list(await p.copies()) == ["Photo"]


async def test_an_exact_server_keeps_similar_keys_apart(p):
    for key in ("a", "/a", "A", "./a"):
        await p.put(key, key.encode())
    await p.add(delete=True)
    await p.assert_equal()
    for key in ("/a", "A"):
        await p.local.delete("src", key)
    await p.put("//a", b"new")
    assert not (await p.run()).report.notes
    await p.assert_equal()


@pytest.mark.parametrize("delete", [False, True])
@pytest.mark.parametrize("other", ["/a", "A"])
async def test_two_keys_with_one_name_fail_every_run(p, stores_as, other, delete):
    stores_as(lambda key: key.lstrip("/").lower())
    await p.put("a", b"plain")
    await p.put(other, b"other")
    p.here.clock.offset_s = 1
    for run in [await p.add(delete=delete), await p.run(), await p.run()]:
        assert "1 object was not mirrored" in run.error and "under the same name" in run.error
    assert other == "A" or await p.copies() == {"a": b"plain"}
    await p.local.delete("src", other)
    await p.run()
    await p.assert_equal()


async def test_a_deletion_that_would_reach_another_object_is_not_sent(p, stores_as):
    await p.put("a/b", b"needed")
    await p.add(delete=True)
    await p.remote.put("dst", "a//b", b"stray", 5, {})
    stores_as(as_path)
    await p.run()
    assert (await p.copies())["a/b"] == b"needed"


async def test_nothing_is_deleted_unless_the_listing_of_the_copy_ends(p):
    def truncate(response):
        response.set_body(response.body.replace(b"<IsTruncated>false", b"<IsTruncated>true"))

    for key in "ab":
        await p.put(key)
    await p.add(delete=True)
    await p.local.delete("src", "a")
    p.proxy.inject(faults.rewrite(truncate), method="GET", target="max-keys=1000", times=ALWAYS)
    assert "Nothing was deleted" in (await p.run()).error
    assert list(await p.copies()) == ["a", "b"]


async def test_a_source_in_doubt_adds_objects_but_destroys_no_copy(p):
    for key in ("lost", "older", "rewritten"):
        await p.put(key, b"first")
    await p.add(delete=True)
    p.doubt = "The metadata is older."
    await p.local.delete("src", "lost")
    await p.remote.put("dst", "older", b"second", 6, {})
    p.here.clock.offset_s = 60
    await p.put("rewritten", b"second")
    await p.put("new", b"first")
    run = await p.run()
    assert run.error == "The metadata is older. Nothing was deleted at the destination."
    assert [(each.key, "newer" in each.message) for each in run.report.failures] == [
        ("older", True)
    ]
    expected = {"lost": b"first", "older": b"second", "rewritten": b"second", "new": b"first"}
    assert await p.copies() == expected
    p.doubt = None
    await p.run()
    await p.assert_equal()


def test_the_filter_has_every_entry_and_few_others():
    found = KeyFilter(b"salt")
    assert "0" not in found
    for number in range(10_000):
        found.add(str(number))
    assert [number for number in range(20_000) if str(number) in found] == list(range(10_000))
