"""The requests by which Explorer, Finder, Office, Vim and davfs2 write a file.

The first three follow published logs and sources, since those programs were not run. Each habit is
a generator that yields the arguments of `Dav.call`, with the expected statuses, and gets the reply.
"""

from tests.web.console.dav.client import EXPLORER, FINDER, OFFICE, date_body, lock_body

WORD_LOCK = b"\3Ann".ljust(54, b"\0") + "\3Ann".encode("utf-16-le").ljust(108, b"\0")
DATE = "Sun, 09 Sep 2001 01:46:40 GMT"


def step(method, path, statuses, body=None, **headers):
    return (method, path, body), headers, statuses


def locked(path, status=200):
    reply = yield step("LOCK", path, [status], lock_body(), Timeout="Second-3600")
    return reply.headers["Lock-Token"]


def explorer(name, content):
    if (yield step("PROPFIND", name, [207, 404], Depth="0")).status == 404:
        yield step("PUT", name, [201], b"")
    token = yield from locked(name)
    yield step("PROPPATCH", name, [207], date_body(DATE), If=f"({token})")
    yield step("HEAD", name, [200])
    yield step("PUT", name, [204], content, If=f"({token.strip('<>')})")
    yield step("PROPPATCH", name, [207], date_body(DATE), If=f"({token})")
    yield step("UNLOCK", name, [204], Lock_Token=token.strip("<>"))


def finder(name, content):
    for path, data in ((name, content), (f"._{name}", b"attributes")):
        if (yield step("PROPFIND", path, [207, 404], Depth="0")).status == 404:
            yield step("PUT", path, [201], b"")
        token = yield from locked(path)
        yield step("GET", path, [200])
        chunks, size = [data[:3], data[3:]], len(data)
        yield step("PUT", path, [204], chunks, If=f"({token})", X_Expected_Entity_Length=size)
        yield step("UNLOCK", path, [204], Lock_Token=token)


def office(name, content):
    token = yield from locked(name)
    yield step("PUT", f"~${name}", [201], WORD_LOCK)
    temporary = yield from locked("A1B2.tmp", 201)
    yield step("PUT", "A1B2.tmp", [204], content, Lock_Token=temporary)
    yield step("PROPPATCH", "A1B2.tmp", [207], date_body(DATE))
    yield step("UNLOCK", "A1B2.tmp", [204], Lock_Token=temporary)
    yield step("MOVE", name, [201], to="C3D4.tmp", Overwrite="F", If=f"({token})")
    yield step("MOVE", "A1B2.tmp", [201], to=name, Overwrite="F", If=f"({token})")
    yield step("UNLOCK", name, [204], Lock_Token=token)
    yield step("DELETE", "C3D4.tmp", [204])
    yield step("DELETE", f"~${name}", [204])


def vim(name, content):
    yield step("MOVE", name, [201], to=f"{name}~")
    yield step("PUT", name, [201], content)
    yield step("DELETE", f"{name}~", [204])


def davfs2(name, content):
    token = yield from locked("lu1.tmp", 201)
    yield step("MOVE", "lu1.tmp", [204], to=name, If=f"({token})")
    yield step("PUT", name, [204], content)


AGENTS = {explorer: EXPLORER, finder: FINDER, office: OFFICE, vim: "gvfs/1.50", davfs2: "davfs2"}


def replay(dav, habit, name, content, before=lambda arguments, headers: None):
    """Send a habit's requests. `before` sees each one first."""
    steps, reply = habit(name, content), None
    while True:
        try:
            arguments, headers, statuses = steps.send(reply)
        except StopIteration:
            return
        before(arguments, headers)
        reply = dav.call(*arguments, **headers)
        assert reply.status in statuses, (arguments[:2], reply.status, reply.body)
