"""Uploads a signed release to GitHub, and replaces its list of releases.

Nodes read the files of whichever release GitHub calls the latest. A release therefore stays a draft
until it is complete. Each operation can be repeated after a failure at any point.
"""

from __future__ import annotations

import http.client
import itertools
import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, BinaryIO, Final
from urllib.parse import quote

import environment
from builders import download_page
from garage_lite.updates.manifest import MANIFEST_NAME, version_key

NEXT_LIST: Final = f"{MANIFEST_NAME}.new"
"""GitHub can't overwrite a file, so a renewed list is uploaded under this name and then renamed."""
RETRY_SECONDS: Final = (5, 30)
PAGE_SIZE: Final = 100
STALL_SECONDS: Final = 300

Release = dict[str, Any]
"""A release as GitHub's REST API describes it."""


class Unavailable(SystemExit):
    """GitHub or the network failed, so the same request may succeed later."""


class Repository:
    """The methods exit with a message if a request fails."""

    def __init__(self, api_url: str, token: str) -> None:
        self._api_url, self._token = api_url, token
        described = self._call("GET", api_url)
        self._page = described["html_url"]
        if described["private"]:
            raise SystemExit(f"{self._page} is private, so no box could download its releases")

    def address(self, tag: str) -> str:
        """Return the address below which anyone can download the files of a release."""
        return f"{self._page}/releases/download/{tag}/"

    def current(self) -> Release | None:
        """Return the highest published version, after finishing an interrupted renewal of it.

        A pre-release has been withdrawn, so it counts only if there is no other release.
        """
        release = max(
            filter(_is_published, self._releases()),
            key=lambda each: (not each["prerelease"], version_key(each["tag_name"][1:])),
            default=None,
        )
        if release and MANIFEST_NAME not in self._assets(release):
            _retry(self._rename_list, release)
        return release

    def require_new(self, version: str) -> None:
        """Exit if this version would replace a published one, or withdraw a later one."""
        for tag in (each["tag_name"] for each in self._releases() if _is_published(each)):
            if version_key(tag[1:]) >= version_key(version):
                raise SystemExit(f"{tag} is already published: a release needs a higher version")

    def publish(self, folder: Path, version: str, image: str) -> str:
        """Upload the files at the top of a signed folder, and return the release's page.

        The version must be new. `image` is the name of its container image, or "".
        """
        tag = f"v{version}"
        # A failed upload leaves a draft, and a tag that was made on GitHub's site has a release.
        begun = next((each for each in self._releases() if each["tag_name"] == tag), None)
        method, url = ("PATCH", begun["url"]) if begun else ("POST", f"{self._api_url}/releases")
        release = self._call(method, url, {"tag_name": tag, "draft": True})
        for file in sorted(filter(Path.is_file, folder.iterdir())):
            _retry(self._upload, release, file, file.name)
        links = download_page.as_notes(folder, self.address(tag), version, image)
        finished = {
            "tag_name": tag,
            "name": release["name"] or f"Garage Lite {version}",
            "body": f"{release.get('body') or ''}\n\n{links}".lstrip(),
            "draft": False,
            "prerelease": False,
            "make_latest": "true",
        }
        _require_renewable(_retry(self._call, "PATCH", release["url"], finished))
        return f"{self._page}/releases/tag/{tag}"

    def replace_list(self, release: Release, file: Path) -> None:
        """Nodes find no list between two of these requests, and then try again later."""
        _require_renewable(release)
        if release["prerelease"]:
            raise SystemExit("every release is withdrawn, so boxes find none: publish a new one")
        latest = self._call("GET", f"{self._api_url}/releases/latest")["tag_name"]
        if latest != (tag := release["tag_name"]):
            raise SystemExit(f"GitHub sends boxes to {latest}. Mark {tag} as the latest release.")
        _retry(self._upload, release, file, NEXT_LIST)
        _retry(self._rename_list, release)

    def _rename_list(self, release: Release) -> None:
        assets = self._assets(release)
        if NEXT_LIST not in assets:
            return  # Only the answer to the last attempt was lost.
        if MANIFEST_NAME in assets:
            self._call("DELETE", assets[MANIFEST_NAME]["url"])
        self._call("PATCH", assets[NEXT_LIST]["url"], {"name": MANIFEST_NAME})

    def _upload(self, release: Release, file: Path, name: str) -> None:
        # Even a failed upload can leave an entry that occupies the name.
        if earlier := self._assets(release).get(name):
            self._call("DELETE", earlier["url"])
        url = f"{release['upload_url'].partition('{')[0]}?name={quote(name)}"
        with file.open("rb") as content:
            stored = self._send("POST", url, content, file.stat().st_size)
        if (stored["name"], stored["size"]) != (name, file.stat().st_size):
            raise SystemExit(f"GitHub stored {name} as {stored['name']} of {stored['size']} bytes")

    def _releases(self) -> Iterator[Release]:
        return self._listed(f"{self._api_url}/releases")

    def _assets(self, release: Release) -> dict[str, Any]:
        return {each["name"]: each for each in self._listed(release["assets_url"])}

    def _listed(self, url: str) -> Iterator[Any]:
        for page in itertools.count(1):
            yield from (entries := self._call("GET", f"{url}?per_page={PAGE_SIZE}&page={page}"))
            if len(entries) < PAGE_SIZE:
                return

    def _call(self, method: str, url: str, fields: dict[str, Any] | None = None) -> Any:
        body = json.dumps(fields).encode() if fields else b""
        return self._send(method, url, body, len(body))

    def _send(self, method: str, url: str, body: bytes | BinaryIO, size: int) -> Any:
        kind = "application/json" if isinstance(body, bytes) else "application/octet-stream"
        headers = {"Content-Type": kind, "Content-Length": str(size)}
        request = urllib.request.Request(url, body, headers, method=method)
        request.add_header("Accept", "application/vnd.github+json")
        request.add_unredirected_header("Authorization", f"Bearer {self._token}")
        try:
            with urllib.request.urlopen(request, timeout=STALL_SECONDS) as response:
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            with error:
                message = f"{method} {url}: {error}: {error.read(500).decode(errors='replace')}"
            raise (Unavailable if error.code >= 500 else SystemExit)(message) from None
        except (OSError, json.JSONDecodeError, http.client.HTTPException) as error:
            raise Unavailable(f"{method} {url}: {error}") from None


def _retry(step: Callable[..., Any], *arguments: object) -> Any:
    for pause_s in RETRY_SECONDS:
        try:
            return step(*arguments)
        except Unavailable as failure:
            environment.say(f"{failure}; trying again")
            time.sleep(pause_s)
    return step(*arguments)


def _is_published(release: Release) -> bool:
    names = {each["name"] for each in release["assets"]}
    return not release["draft"] and bool(names & {MANIFEST_NAME, NEXT_LIST})


def _require_renewable(release: Release) -> None:
    if release.get("immutable"):
        raise SystemExit(
            f"{release['tag_name']} is published, but its list can't be renewed. Turn off release"
            " immutability in the repository's settings, and publish a new version."
        )
