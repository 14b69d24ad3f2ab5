"""A server on loopback that behaves as GitHub's documentation says about releases.

The API, uploads, pages and file contents each have a host of their own. Names are flat and unique,
drafts are private, and a download redirects to a signed address that must arrive unchanged.
"""

import contextlib
import itertools
import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

REPOSITORY, TOKEN = "owner/garage-lite", "the-token"
SIGNATURE = "se=2027-01-02T21%3A37%3A21Z&rsct=application%2Foctet-stream&sig=a%2Bb%2Fc%3D"
NOT_FOUND = (404, {"message": "Not Found"})
EXISTS = (422, {"message": "Validation Failed", "errors": [{"code": "already_exists"}]})


class GitHub:
    def __init__(self):
        self.hosts, self.releases, self.assets, self.contents = {}, {}, {}, {}
        self.is_private = self.is_immutable = False
        self.changes = 0
        self.failing = ()
        """The numbers of the changing requests that get status 502. Two in a row are an outage."""
        self.loses_answers = False
        """Whether the first of them takes effect all the same."""
        self._ids, self._marked = itertools.count(1), []

    @property
    def url(self):
        return f"{self.hosts['pages']}/{REPOSITORY}/releases/latest/download/"

    def latest(self):
        marked = (self.releases[each] for each in reversed(self._marked) if each in self.releases)
        return next((each for each in marked if not (each["draft"] or each["prerelease"])), None)

    def assets_of(self, release):
        return {a["name"]: a for a in self.assets.values() if a["release"] == release["id"]}

    def create(self, **fields):
        number = next(self._ids)
        path = f"/repos/{REPOSITORY}/releases/{number}"
        self.releases[number] = {
            "id": number,
            "url": self.hosts["api"] + path,
            "assets_url": f"{self.hosts['api']}{path}/assets",
            "upload_url": f"{self.hosts['uploads']}{path}/assets{{?name,label}}",
        } | {"name": None, "body": None, "draft": False, "prerelease": False}
        return self._update(self.releases[number], fields)

    def _update(self, release, fields):
        release.update(fields)
        release["immutable"] = self.is_immutable and not release["draft"]
        if not release["draft"] and fields.get("make_latest", "true") == "true":
            self._marked.append(release["id"])
        return self._described(release)

    def _described(self, release):
        return release | {"assets": [*self.assets_of(release).values()]}

    def answer(self, host, method, target, token, body):
        path, _, query = target.partition("?")
        if host == "contents":
            is_signed = query == SIGNATURE and not token
            return (200, self.contents[int(path[1:])]) if is_signed else (403, {})
        if host == "pages":
            return self._download(path.removeprefix(f"/{REPOSITORY}/releases/").split("/"))
        if token != f"Bearer {TOKEN}":
            return 401, {"message": "Bad credentials"}
        words = path.removeprefix(f"/repos/{REPOSITORY}").split("/")[1:]
        request = ([host, method, *words], dict(parse_qsl(query)))
        if self.changes in self.failing and self.changes + 1 in self.failing:
            return 502, {"message": "Bad Gateway"}
        self.changes += method != "GET"
        if method == "GET" or self.changes not in self.failing:
            return self._call(*request, body)
        if self.loses_answers:
            self._call(*request, body)
        elif host == "uploads":
            self._call(*request, b"")[1]["state"] = "starter"
        return 502, {"message": "Bad Gateway"}

    def _download(self, words):
        match words:
            case ["latest", "download", name] if latest := self.latest():
                return 302, f"/{REPOSITORY}/releases/download/{latest['tag_name']}/{name}"
            case ["download", tag, name] if not self.is_private:
                for release in self.releases.values():
                    asset = self.assets_of(release).get(name, {"state": None})
                    if (release["tag_name"], release["draft"]) != (tag, False):
                        continue
                    if asset["state"] == "uploaded":
                        return 302, f"{self.hosts['contents']}/{asset['id']}?{SIGNATURE}"
        return NOT_FOUND

    def _call(self, words, query, body):
        size = min(int(query.get("per_page", 30)), 100)
        page = slice(start := size * (int(query.get("page", 1)) - 1), start + size)
        match words:
            case ["api", "GET"]:
                address = f"{self.hosts['pages']}/{REPOSITORY}"
                return 200, {"private": self.is_private, "html_url": address}
            case ["api", "GET", "releases"]:
                return 200, [*map(self._described, reversed(self.releases.values()))][page]
            case ["api", "POST", "releases"]:
                return 201, self.create(**json.loads(body))
            case ["api", "GET", "releases", "latest"] if self.latest():
                return 200, self._described(self.latest())
            case ["api", "PATCH", "releases", number]:
                return 200, self._update(self.releases[int(number)], json.loads(body))
            case ["api", "GET", "releases", number, "assets"]:
                return 200, [*self.assets_of(self.releases[int(number)]).values()][page]
            case ["uploads", "POST", "releases", number, "assets"]:
                self.contents[new := next(self._ids)] = body
                url = f"{self.hosts['api']}/repos/{REPOSITORY}/releases/assets/{new}"
                asset = {"id": new, "url": url, "size": len(body), "state": "uploaded"}
                return self._name(201, asset | {"release": int(number)}, query["name"])
            case ["api", "PATCH", "releases", "assets", number]:
                return self._name(200, self.assets[int(number)], json.loads(body)["name"])
            case ["api", "DELETE", "releases", "assets", number]:
                del self.assets[int(number)]
                return 204, b""
        return NOT_FOUND

    def _name(self, status, asset, name):
        name, release = re.sub(r"[^\w.-]", ".", name).strip("."), self.releases[asset["release"]]
        if release["immutable"]:
            return 422, {"message": "Cannot upload assets to an immutable release."}
        if name in self.assets_of(release):
            return EXISTS
        self.assets[asset["id"]] = asset | {"name": name}
        return status, self.assets[asset["id"]]


class _Handler(BaseHTTPRequestHandler):
    def _respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = (self.server.role, self.command, self.path, self.headers["Authorization"], body)
        status, content = self.server.github.answer(*request)
        self.send_response(status)
        if status == 302:
            self.send_header("Location", content)
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PATCH = do_DELETE = _respond

    def log_message(self, *_):
        """Nothing is logged."""


@contextlib.contextmanager
def serving_github():
    github = GitHub()
    with contextlib.ExitStack() as stack:
        for number, role in enumerate(("api", "uploads", "pages", "contents"), 1):
            server = stack.enter_context(ThreadingHTTPServer((f"127.0.0.{number}", 0), _Handler))
            server.github, server.role = github, role
            github.hosts[role] = f"http://127.0.0.{number}:{server.server_port}"
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
            stack.callback(server.shutdown)
        yield github
