"""A PUT that is repeated after a login challenge stores the whole file or nothing."""

import socket
from random import Random

import pytest

from tests.web.console.dav.client import EXPLORER, FINDER, basic, digest

WHOLE = Random(1).randbytes(100_000)


@pytest.mark.parametrize("framed", [bytes, lambda data: iter([data])], ids=["length", "chunks"])
@pytest.mark.parametrize("scheme", ["basic", "digest", "stale"])
def test_the_rest_of_a_stream_is_refused(space, framed, scheme):
    dav, url = space.dav, space.dav.url("file")
    space.store("file")
    stale = digest(*dav.login, 'realm="Garage Lite", nonce="old"', "PUT", url)
    first = dav.send("PUT", url, framed(WHOLE), Authorization=stale if scheme == "stale" else "")

    def repeat(data):
        login = digest(*dav.login, first.headers["WWW-Authenticate"], "PUT", url)
        login = basic(*dav.login) if scheme == "basic" else login
        return dav.send("PUT", url, framed(data), Authorization=login).status

    assert dav.send("PUT", url, framed(b"")).status == 401
    assert [*map(repeat, [WHOLE[10:], WHOLE[10:], b"", b""])] == [400] * 4
    assert [*map(repeat, [b"new save", b""])] == [204, 204]
    assert space.history("file") == [b"file", b"new save", b""]


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.tier("slow"))])
def test_the_nonce_tells_of_a_challenge_that_the_node_does_not_remember(space, restarts):
    dav, url = space.drive(address="127.0.0.4"), space.dav.url("file")
    space.store("file")
    reply = space.dav.send("PUT", url, iter([WHOLE]))
    if restarts:
        space.node.stop()
        space.node.start()
    for status in [401] * restarts + [400]:
        login = digest(*dav.login, reply.headers["WWW-Authenticate"], "PUT", url, 1)
        assert (reply := dav.send("PUT", url, iter([]), Authorization=login)).status == status
    assert space.history("file") == [b"file"]


def test_a_short_body_that_arrives_with_its_headers_counts(space):
    space.store("a")
    head = f"PUT {space.dav.url('a')} HTTP/1.1\r\nHost: a\r\nUser-Agent: test\r\n"
    with socket.create_connection(("127.0.0.1", space.node.admin_port)) as raw:
        raw.sendall(f"{head}Transfer-Encoding: chunked\r\n\r\n3\r\nnew\r\n0\r\n\r\n".encode())
        assert raw.recv(12) == b"HTTP/1.1 401"
    found = [space.dav.status("PUT", "a", iter([data])) for data in (b"ew", b"", b"new")]
    assert found == [400, 400, 204]


def test_a_client_that_stops_at_the_challenge_must_start_again(space):
    dav = space.dav
    assert (dav.send("PUT", dav.url("a"), WHOLE).status, dav.status("PUT", "a")) == (401, 400)
    chunk = b"3e8\r\n%b\r\n" % WHOLE[:1000]
    assert dav.send("PUT", dav.url("a"), chunk, Transfer_Encoding="chunked").status == 401
    assert [dav.status("PUT", "a", iter([WHOLE[at:]])) for at in (1000, 0)] == [400, 201]


@pytest.mark.parametrize("framing", [{"Content_Length": "9"}, {"Transfer_Encoding": "chunked"}])
def test_a_body_that_was_only_announced_counts(space, framing):
    dav = space.dav
    space.store("a")
    assert dav.send("PUT", dav.url("a"), Expect="100-continue", **framing).status == 401
    assert [dav.status("PUT", "a", data) for data in (b"", b"123456789")] == [400, 204]


def test_parallel_saves_and_empty_files_work(space):
    dav, finder, explorer = space.dav, space.drive(FINDER), space.drive(EXPLORER)
    for data in (WHOLE, b"short"):
        assert dav.send("PUT", dav.url("a"), data).status == 401
    dav.ok("PUT", "other")
    space.drive(address="127.0.0.3").ok("PUT", "a")
    assert finder.send("PUT", dav.url("a"), iter([])).status == 401
    finder.ok("PUT", "a", iter([]))
    assert [dav.status("PUT", "a", data) for data in (b"short", WHOLE, b"")] == [204] * 3
    assert explorer.send("PUT", dav.url("canceled"), WHOLE).status == 401
    assert [explorer.status("PUT", "canceled", data) for data in (b"", WHOLE)] == [201, 204]
