"""Carries out a story's steps on a real node: accounts use the console, the key and the visitor use
S3, and links their pages."""

from __future__ import annotations

import http.client
import random
import re
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import closing
from html import unescape
from itertools import count
from json import dumps
from typing import Any, Final
from urllib.parse import parse_qs, quote, urlsplit
from xml.etree import ElementTree  # noqa: TID251

from garage_lite.web.console.objects.sorted_listing import SCREEN_ENTRIES
from garage_lite.web.s3.auth.signer import Signer, query_string
from tests.e2e.conftest import ConsoleNode
from tests.sim.folders import model
from tests.sim.folders.indexes import EVERY_FILE, Screen, screens
from tests.sim.folders.model import ADMIN, KEY, VISITOR, Job, Place
from tests.sim.folders.story import Progress
from tests.sim.index import BIN, ENTRIES, SIZE
from tests.support.process import REGION
from tests.support.waiting import until
from tests.web.console.visitor import new_member

REFUSALS: Final = (400, 403, 404, 405, 409)
_FROM_FIRST_KEY, _FROM_FIRST_VERSION = "aQ==", "other-0-0.."
"""Positions that only a scan can continue from."""
_VERSIONING: Final = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
_ENCRYPTION: Final = (
    b"<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
    b"<SSEAlgorithm>AES256</SSEAlgorithm>"
    b"</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
)


def _body(status: int, body: bytes) -> bytes | None:
    assert status in (200, 204, *REFUSALS), (status, body)
    return None if status in REFUSALS else body


class Real:
    restarts = ("stop", "kill")
    files_in_flight = 64
    hides_buckets = True

    def __init__(self, node: ConsoleNode) -> None:
        self.node = node
        self.links: dict[str, dict[str, Any]] = {}
        self.addresses = (f"127.0.{n // 250}.{2 + n % 250}" for n in count())
        """A node slows down an address that asks for many unknown links."""
        self._job = ""
        self._random = random.Random("indexes")
        self._has_indexes = False
        self.users = {name: new_member(node, name) for name in model.MEMBERS}
        self.users[ADMIN] = new_member(node, "root", administrator=True)
        self.key = self.users["ann"].ask("POST", "/v2/CreateKey", {"name": "phone"})
        self.ids, owner = {}, node.asked("CreateKey", {"name": "owner"})
        for name in model.BUCKETS:
            self.ids[name] = node.asked("CreateBucket", {"globalAlias": name})["id"]
            whose = {"bucketId": self.ids[name], "accessKeyId": owner["accessKeyId"]}
            node.asked("AllowBucketKey", {**whose, "permissions": {"owner": True}})
        for bucket, setting, body in (
            (model.FAMILY, "versioning", _VERSIONING),
            (model.SECRET, "versioning", _VERSIONING),
            (model.SECRET, "encryption", _ENCRYPTION),
            (model.PLAIN, "policy", dumps(model.POLICY).encode()),
        ):
            assert self.s3(owner, "PUT", Place(bucket, ""), body, **{setting: ""}) is not None

    # --- requests

    def send(self, address: str, *request: Any) -> bytes | None:
        link = http.client.HTTPConnection("127.0.0.1", self.node.s3_port, 60, (address, 0))
        with closing(link):
            link.request(*request)
            found = link.getresponse()
            return _body(found.status, found.read())

    def s3(self, key: Any, method: str, place: Place, body: bytes = b"", **query: str) -> Any:
        path, text = quote(f"/{place.bucket}/{place.name}"), query_string(query)
        headers = {"host": f"127.0.0.1:{self.node.s3_port}"}
        if key is not None:
            signer = Signer(key["accessKeyId"], key["secretAccessKey"], REGION, int(time.time()))
            headers = signer.headers((method, path, text), headers)
        return self.send("127.0.0.1", method, f"{path}?{text}", body, headers)

    def console(self, who: str, method: str, bucket: str, path: str, /, *body: Any, **query: Any):
        """Return the answer, or None for a refusal."""
        path = f"/api/objects/{self.ids[bucket]}{path}"
        answer = self.users[who].call(method, path, *body, **query)
        return None if _body(answer.status, answer.body) is None else answer

    def _admin(self, operation: str, member: str, folder: Place, **more: Any) -> bool:
        fields = {"name": member, "bucketId": self.ids[folder.bucket], "folder": folder.name}
        answer = self.users[ADMIN].call("POST", f"/v2/{operation}", fields | more)
        return _body(answer.status, answer.body) is not None

    # --- steps

    async def next_step(self) -> None:
        """There is only one node to choose."""

    async def restart(self, how: str) -> None:
        getattr(self.node, how)()
        self.start_node()
        assert not self._has_indexes or all(self.indexed_buckets()), "an index was lost"

    def start_node(self) -> None:
        self.node.start()
        for name, user in self.users.items():
            if user.status != 200:
                assert user.log_in("root" if name == ADMIN else name).status == 303

    async def resume(self) -> None:
        """The node has resumed its job by itself."""

    async def set_quota(self, size: int) -> None:
        quotas = {"quotas": {"maxSize": size, "maxObjects": None}}
        self.node.asked(f"UpdateBucket?id={self.ids[model.FAMILY]}", quotas)

    async def upload(self, who: str, place: Place, data: bytes) -> bool:
        if who == KEY:
            return self.s3(self.key, "PUT", place, data) is not None
        return bool(self.console(who, "PUT", place.bucket, "/content", data, key=place.name))

    async def set_thumbnail(self, place: Place, image: bytes) -> None:
        (file,) = self.console(ADMIN, "GET", place.bucket, "", prefix=place.name).json["objects"]
        query = {"key": place.name, "content": file["content"], "width": 4, "height": 3}
        assert self.console(ADMIN, "PUT", place.bucket, "/thumbnail", image, **query)

    async def delete(self, who: str, place: Place) -> bool:
        assert who == KEY
        return self.s3(self.key, "DELETE", place) is not None

    async def restore_version(self, who: str, place: Place, id_: str) -> bool:
        fields = {"key": place.name, "version": id_}
        return bool(self.console(who, "POST", place.bucket, "/versions/restore", fields))

    async def remove_version(self, who: str, place: Place, id_: str) -> bool:
        fields = {"key": place.name, "version": id_}
        return bool(self.console(who, "POST", place.bucket, "/versions/delete", fields))

    async def grant(self, member: str, typed: Place, level: int) -> bool:
        keeps = {"permanentDelete": False} if level == model.EDIT else {}
        access = "read" if level == model.READ else "write"
        return self._admin("AllowBucketAccount", member, typed, access=access, **keeps)

    async def revoke(self, member: str, folder: Place) -> bool:
        return self._admin("DenyBucketAccount", member, folder)

    async def link(self, who: str, name: str, place: Place) -> bool:
        fields = {"seconds": 3600, "kind": "folder" if place.is_folder else "file"}
        if made := self.console(who, "POST", place.bucket, "/links", fields, key=place.name):
            self.links[name] = made.json
        return bool(made)

    async def revoke_link(self, name: str) -> None:
        """A job may have ended it already."""
        answer = self.users[ADMIN].call("DELETE", f"/api/links/{self.links[name]['id']}")
        assert answer.status in (200, 404), answer

    # --- jobs

    async def start(self, job: Job) -> str | None:
        fields: dict[str, Any] = {"kind": job.kind, "keys": [job.source.name]}
        if job.target is not None:
            to, slash, name = job.target.name.removesuffix("/").rpartition("/")
            fields |= {"bucket": self.ids[job.target.bucket], "to": to + slash, "name": name}
            fields |= {"replace": job.replace, "access": job.access}
        elif job.row:
            fields["deletions"] = job.rows
        if not (answer := self.console(job.who, "POST", job.source.bucket, "/jobs", fields)):
            return None
        self._job = f"/api/jobs/{answer.json['job']['id']}"
        return f"job-{answer.json['job']['created']}"

    async def advance(self, point: int) -> None:
        """The next request meets the job wherever it is."""

    async def cancel(self) -> None:
        self.users[ADMIN].ask("POST", f"{self._job}/cancel", {})

    async def progress(self) -> Progress:
        job = self.users[ADMIN].ask("GET", self._job)
        assert job["stop"] != "error", job
        stays = any(each["fate"] == "stays" for each in job["access"])
        return Progress(job["files"], job["stop"] is None, job["failed"], stays)

    async def finish(self) -> Progress:
        until(lambda: self.users[ADMIN].ask("GET", self._job, wait=1)["state"] != "running")
        return await self.progress()

    # --- checks

    async def look(self, work: Callable[[Callable[[str], Any]], Awaitable[Any]]) -> Any:
        def reader(who: str) -> _Nothing:
            if who in (KEY, VISITOR):
                return _S3(self, self.key if who == KEY else None)
            return _Console(self, who) if who in self.users else _Link(self, self.links[who])

        return await work(reader)

    def indexed_buckets(self) -> list[bool]:
        """Return whether each bucket has a valid index, and build none."""
        answers = (
            self.console(ADMIN, "GET", each, "/sorted", asIs=1, screen=1) for each in model.BUCKETS
        )
        return [each.json["limit"] == SCREEN_ENTRIES for each in answers]

    async def compare_index(self, state: model.Model, folders: Collection[Place]) -> None:
        if not self._has_indexes:
            for bucket in model.BUCKETS:
                self.console(ADMIN, "GET", bucket, "/size")
            self._has_indexes = until(lambda: all(self.indexed_buckets()))
        for screen in screens(state, folders, self._random):
            found, scanned = self._both(screen, state)
            assert found == scanned, f"the index and a scan differ in {screen}"
        assert "will be built again" not in self.node.log.read_text()

    def forget_indexes(self) -> None:
        self._has_indexes = False

    def _both(self, screen: Screen, state: model.Model) -> tuple[Any, Any]:
        """Return the index's answer and a scan's."""
        who, kind, (bucket, folder), words, order = screen

        def get(path: str, **query: str) -> Any:
            answer = self.console(who, "GET", bucket, path, folder=folder, **query)
            return answer and answer.json

        if kind == ENTRIES:
            query = {"search": words, "sort": order.sort, "descending": "1" * order.descending}
            query["screen"] = "1"  # Only the index lowers its limit for that.
            both = get("/sorted", **query), get("/sorted", **query, **{"from": _FROM_FIRST_KEY})
            assert not both[0] or [each["limit"] for each in both] == [SCREEN_ENTRIES, 1000]
            return tuple(each and (each["entries"], each["found"]) for each in both)
        if kind == BIN:
            start = {"from": _FROM_FIRST_VERSION}
            both = get("/bin", search=words), get("/bin", search=words, **start)
            if both[0] and not words:  # A scan also reads the files that are not deleted.
                below = state.below(Place(bucket, folder))
                markers = [at for at in below if at.is_folder and model.deletion(state.files[at])]
                files = sum(each["files"] for each in both[0]["entries"])
                assert files <= both[0]["read"] <= files + len(markers)
            return tuple(each and (each["entries"], each["found"]) for each in both)
        if kind == SIZE:
            size = get("/size")
            every = get("/sorted", search=EVERY_FILE, **{"from": _FROM_FIRST_KEY})
            assert not size or (size["isWhole"] and size["isExact"])
            scanned = every and (every["found"], sum(each["size"] for each in every["entries"]))
            return size and (size["files"], size["size"]), scanned
        usage = f"GetBucketVersionUsage?bucketId={self.ids[bucket]}"
        return self.node.asked(usage), self.node.asked(f"{usage}&after=..")

    async def expect_usage(self, bucket: str, size: int) -> None:
        assert self.node.asked(f"GetBucketInfo?id={self.ids[bucket]}")["bytes"] == size


class _Nothing:
    """A `survey.Reader` for what a front end does not offer."""

    async def thumbnail(self, place: Place, id_: str, version: str | None) -> bytes | None:
        return None

    async def search(self, *_: Any) -> Any:
        return ()

    versions = deleted = bin = search


class _Console(_Nothing):
    def __init__(self, real: Real, who: str) -> None:
        self._real, self._who = real, who

    def _get(self, place: Place, path: str, **query: str) -> Any:
        return self._real.console(self._who, "GET", place.bucket, path, **query)

    def _items(self, field: str, place: Place, path: str, **query: str) -> Any:
        answer = self._get(place, path, **query)
        return answer.json[field] if answer else []

    async def read(self, place: Place, version: str | None) -> bytes | None:
        answer = self._get(place, "/content", key=place.name, version=version or "")
        return answer and answer.body

    async def thumbnail(self, place: Place, id_: str, version: str | None) -> bytes | None:
        answer = self._get(place, "/thumbnail", key=place.name, id=id_, version=version or "")
        return answer and answer.body

    async def list(self, folder: Place) -> dict[str, str | None]:
        if not (answer := self._get(folder, "", prefix=folder.name)):
            return {}
        files = {e["key"]: e["thumbnail"] and e["thumbnail"]["id"] for e in answer.json["objects"]}
        return files | dict.fromkeys(answer.json["folders"])

    async def search(self, top: Place, words: str) -> Any:
        return [each["key"] for each in self._items("entries", top, "/sorted", search=words)]

    async def versions(self, place: Place) -> Any:
        found = self._items("versions", place, "/versions", key=place.name)
        return [(each["version"], each["marker"]) for each in reversed(found)]

    async def deleted(self, top: Place, words: str) -> Any:
        return [each["key"] for each in self._items("objects", top, "/deleted", search=words)]

    async def bin(self, top: Place, words: str) -> Any:
        rows = self._items("entries", top, "/bin", search=words)
        return [(*row["key"].split(" ", 1)[::-1], row["files"]) for row in rows]


class _S3(_Nothing):
    def __init__(self, real: Real, key: Any) -> None:
        self._real, self._key = real, key

    def _listing(self, place: Place, **query: str) -> Any:
        top = Place(place.bucket, "")
        body = self._real.s3(self._key, "GET", top, prefix=place.name, **query)
        return ElementTree.fromstring(body or b"<none/>")

    async def read(self, place: Place, version: str | None) -> bytes | None:
        return self._real.s3(self._key, "GET", place, **{"versionId": version} if version else {})

    async def list(self, folder: Place) -> dict[str, str | None]:
        found = self._listing(folder, delimiter="/")
        names = [*found.findall("{*}Contents/{*}Key"), *found.findall("{*}CommonPrefixes/*")]
        return dict.fromkeys(each.text for each in names)

    async def versions(self, place: Place) -> Any:
        found = [e for e in self._listing(place, versions="") if e.findtext("{*}Key") == place.name]
        return [(e.findtext("{*}VersionId"), e.tag.endswith("DeleteMarker")) for e in found[::-1]]


class _Link(_Nothing):
    """A link's paths are relative. The administrator's list says which place it shows now."""

    def __init__(self, real: Real, link: dict[str, Any]) -> None:
        listed = {each["id"]: each for each in real.users[ADMIN].ask("GET", "/api/links")}
        self._real, self._link = real, listed.get(link["id"], link)

    def _get(self, place: Place, field: str, **more: str) -> bytes | None:
        path, top = urlsplit(self._link["url"]).path, Place(place.bucket, self._link["file"])
        if not top.holds(place):
            return None
        if top.is_folder:
            more[field] = place.name.removeprefix(top.name)
        elif field == "thumbnail":
            more[field] = "1"
        return self._real.send(next(self._real.addresses), "GET", f"{path}?{query_string(more)}")

    async def read(self, place: Place, version: str | None) -> bytes | None:
        return self._get(place, "file", **{"versionId": version} if version else {})

    async def thumbnail(self, place: Place, id_: str, version: str | None) -> bytes | None:
        return self._get(place, "thumbnail", id=id_)

    async def list(self, folder: Place) -> dict[str, str | None]:
        page = (self._get(folder, "folder") or b"").decode()
        queries = (parse_qs(unescape(each)) for each in re.findall(r'href="\?([^"]*)"', page))
        return dict.fromkeys(self._link["file"] + e["file"][0] for e in queries if "file" in e)
