"""Apps can log in, and see every change of a folder."""

import socket

import pytest

from tests.web.console.dav.client import basic, digest

DART = "user-agent: Dart/3.12 (dart:io)", "accept-encoding: gzip", "depth: 0", "host: box"
"""What webdav_client 1.2.2 sent first on Dart 3.12, without the length."""
RENAMED = "accept-charset: utf-8", "user-agent: notes/1", *DART[1:]
AWAY = "x-forwarded-for: 192.0.2.7"
BOTH = ["Digest", "Basic"]


def challenges(space, lines):
    """Send these header lines as they are. Return the status and the challenges of the answer."""
    with socket.create_connection(("127.0.0.1", space.node.admin_port)) as raw:
        head = ["OPTIONS /dav/ HTTP/1.1", *lines, "connection: close", "", ""]
        raw.sendall("\r\n".join(head).encode())
        with raw.makefile() as answer:
            status, *fields = answer.read().partition("\n\n")[0].splitlines()
    offers = [each.partition(": ")[2] for each in fields if each.startswith("WWW-Authenticate")]
    return int(status.split()[1]), offers


@pytest.mark.parametrize(
    ("lines", "schemes"),
    [
        pytest.param(DART, ["Basic"], id="Dart"),
        pytest.param(("Host: box", "User-Agent: Dart/3.12"), ["Basic"], id="through a proxy"),
        pytest.param(RENAMED, ["Basic"], id="with the app's own name"),
        pytest.param((*DART, AWAY), ["Digest"], id="away from home"),
        pytest.param(("host: box", "accept-encoding: gzip"), BOTH, id="Node.js"),
        pytest.param(("accept: */*", *DART[1:]), BOTH, id="reqwest"),
        pytest.param(("depth: 0", "host: box"), BOTH, id="hyper"),
        pytest.param(("Depth: 0", "Host: box", "Accept-Encoding: gzip"), BOTH, id="OkHttp"),
    ],
)
def test_the_challenges_that_an_app_gets(space, lines, schemes):
    found, offers = challenges(space, lines)
    assert (found, [offer.split()[0] for offer in offers]) == (401, schemes)


def test_a_wrong_password_gets_one_challenge_too(space):
    login = f"authorization: {basic(space.dav.login[0], 'wrong')}"
    assert challenges(space, (*RENAMED, login)) == (401, ['Basic realm="Garage Lite"'])


def test_a_client_that_knows_only_digest_logs_in(space):
    _, (offer, _) = challenges(space, ["Host: box", "User-Agent: scanner"])
    login = digest(*space.dav.login, offer, "OPTIONS", "/dav/")
    assert challenges(space, ["Host: box", f"Authorization: {login}"]) == (200, [])


class SyncProgram:
    """Lists a folder again only if one of its properties has changed, as Nextcloud does."""

    def __init__(self, dav, watched):
        self._dav, self._watched = dav, watched
        self._seen = {}

    def files(self):
        top = self._dav.properties("", "0", self._watched)[""]
        return self._files_in("", top[self._watched])

    def _files_in(self, folder, state):
        known_state, files = self._seen.get(folder, (None, {}))
        if state == known_state:
            return files
        files = {}
        for path, values in list(self._dav.properties(folder).items())[1:]:
            if path.endswith("/"):
                files |= self._files_in(path, values[self._watched])
            else:
                files[path] = self._dav.ok("GET", path).body
        self._seen[folder] = state, files
        return files


@pytest.mark.parametrize(("watched", "pause_s"), [("getetag", 0), ("getlastmodified", 1)])
def test_a_program_that_skips_unchanged_folders_sees_every_change(box, watched, pause_s):
    program, deep = SyncProgram(box.drive(top=""), watched), "a/b/c/"
    bucket, key = box.node.catalog.resolve("bucket"), f"{deep}one".encode()
    changes = [
        (lambda: box.write(deep + "one", b"1"), {"one": b"1"}),
        (lambda: box.write(deep + "one", b"2"), {"one": b"2"}),
        (lambda: box.dav.ok("PUT", deep + "two", b"3"), {"one": b"2", "two": b"3"}),
        (lambda: box.dav.ok("MOVE", deep + "two", to=deep + "six"), {"one": b"2", "six": b"3"}),
        (lambda: box.run(box.node.objects.delete(bucket, key)), {"six": b"3"}),
    ]
    for change, files in changes:
        change()
        box.sleep(pause_s)
        assert program.files() == {f"bucket/{deep}{name}": each for name, each in files.items()}


def test_two_folders_have_different_etags_and_a_file_keeps_its_own(box):
    box.store("a/1", "b/1", "file")
    first, second = box.dav.properties(), box.dav.properties()
    assert len({each["getetag"] for each in first.values()}) == 4
    assert first["file"] == second["file"]


def test_a_folder_is_not_deleted_on_the_condition_of_its_etag(box):
    box.store("a/1")
    etag = box.dav.properties()["a/"]["getetag"]
    box.store("a/2")
    assert box.dav.status("DELETE", "a/", If_Match=etag) == 412
    assert box.dav.status("DELETE", "a/", If=f"([{etag}])") == 412
    assert box.keys() == ["a/1", "a/2"]
