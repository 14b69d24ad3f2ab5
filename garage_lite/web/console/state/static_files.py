"""Serves the console's static files from memory, compressed and with strong ETags.

Browsers revalidate on every use, so they get a new version immediately. The files are not read
until the first request.
"""

from __future__ import annotations

import gzip
import json
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

from aiohttp import web

from garage_lite.web.i18n import LANGUAGES, texts

DIRECTORY: Final = Path(__file__).parent.parent / "static"
_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".json": "application/json",
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".txt": "text/plain; charset=utf-8",
    ".webmanifest": "application/manifest+json",
}
"""The file types that are served. Other files, such as the list of vendored libraries, are not."""
_PANEL_SECTIONS: Final = """
    about access alerts audit box bucket buckets cors deleting encryption files guard invite
    keys lifecycle limit line moving names nearby notify password preview quotas reach reclaim
    remove role sessions setup sharing staged targets tokens update website
"""
_BACKUP_SETTINGS: Final = """
    allow_same_disk before_adding empty failed folder format guide hint holds_data interval kept
    last_in now off_hint place private same_disk set_up switch_off verif
"""
_SERVER_RENDERED: Final = """
    action.fewer_copies action.give_up_data action.new_address action.remove_node action.shut_out
    action.skip_dead action.switch_on alert.layout_stuck.safe alert.node_cut_off.safe
    alert.node_off.safe offline.long_remedy refusal.last_copy refusal.too_few_nodes
    claim.far claim.intro claim.no_code claim.password claim.taken claim.way claim.wrong
    cluster.backup cluster.continue cluster.new cluster.restore cluster.string connect.acls
    connect.domain connect.intro connect.password done.backup done.continued
    done.restored done.second place.alone place.intro place.joins place.zone_hint
    login.forgot login.remember login.reset login.wait login.wrong
    storage.backup_source storage.broken
    storage.has_node storage.holds storage.intro storage.no_ storage.occupied storage.permission
    storage.restoring storage.sd storage.share_hint storage.small
    cluster.join_hint connect.again connect.works done.kit_why
"""
_SYSTEM_PROBLEMS: Final = """
    action.await_kernel action.flash_new_card action.restart_for_update
    alert.kernel_ alert.restart_ alert.system_
"""
"""The overview loads these when it has such a problem or event to show."""
DEFERRED_TEXTS: Final = (
    *_SERVER_RENDERED.split(),
    *(f"{section}." for section in _PANEL_SECTIONS.split()),
    *_SYSTEM_PROBLEMS.split(),
    "applications.",
    *(f"backup.{start}" for start in _BACKUP_SETTINGS.split()),
    "bin.",
    "browser.",
    "cluster_key.",
    "ddns.",
    "destination.",
    "disk.",
    "domain.",
    "emptying.",
    "error.offline_",
    "exposure.",
    "factor.",
    "finder.",
    "folders.",
    "friends.",
    "generations.",
    "gone.",
    "heartbeat.",
    "job.",
    "key.",
    "key_import.",
    *(f"kit.{name}" for name in ["copies", "hint", "one_copy", "password_why", "phrase_hint"]),
    "links.",
    "list.",
    "lock.",
    "logged.",
    "machine.",
    "map.",
    "network.",
    "nodes.leave_hint",
    "offline.allow",
    "offline.banner",
    "pages.",
    "people.",
    "permanent.",
    "photos.",
    "plan.",
    "policy.",
    "presets.",
    "purge.",
    "replace.",
    "rescue.",
    "restore.",
    "retrieve.",
    "rewind.",
    "rules.",
    "selection.",
    "settings.password_",
    "settings.theme",
    "sheet.",
    "site_error.",
    "status.",
    "storage.elsewhere",
    "storage.replaced",
    "storage.unfinished",
    "system.",
    "transfer.",
    "versions.",
    "viewer.",
    "welcome.",
)
"""Prefixes of the texts that the first page does not need. They load with the other panels."""


@dataclass(frozen=True, slots=True)
class StaticFile:
    content_type: str
    etag: str
    compressed: bytes
    """The gzip-compressed content."""


@cache
def static_files() -> Mapping[str, StaticFile]:
    """Return all files by name. The first call reads them from disk."""
    contents = {
        path.relative_to(DIRECTORY).as_posix(): path.read_bytes()
        for path in sorted(DIRECTORY.rglob("*"))
        if path.is_file() and path.suffix in _TYPES
    }
    for language in LANGUAGES:
        known = texts(language)
        deferred = {key: text for key, text in known.items() if key.startswith(DEFERRED_TEXTS)}
        first = {key: text for key, text in known.items() if key not in deferred}
        for suffix, part in {"": first, "-panels": deferred}.items():
            text = json.dumps(part, ensure_ascii=False, separators=(",", ":"))
            contents[f"texts/{language}{suffix}.json"] = text.encode()
    return {name: _file(name, content) for name, content in contents.items()}


def _file(name: str, content: bytes) -> StaticFile:
    digest = blake2b(content, digest_size=16).hexdigest()
    kind = _TYPES[Path(name).suffix]
    return StaticFile(kind, f'"{digest}"', gzip.compress(content, 9, mtime=0))


def static_response(request: web.BaseRequest, name: str) -> web.Response | None:
    """Return the response for a static file, or None if there is no such file."""
    file = static_files().get(name)
    if file is None:
        return None
    headers = {
        "Cache-Control": "no-cache",
        "Content-Type": file.content_type,
        "ETag": file.etag,
        "Vary": "Accept-Encoding",
    }
    if request.headers.get("If-None-Match") == file.etag:
        return web.Response(status=304, headers=headers)
    if "gzip" in request.headers.get("Accept-Encoding", ""):
        headers["Content-Encoding"] = "gzip"
        return web.Response(body=file.compressed, headers=headers)
    return web.Response(body=gzip.decompress(file.compressed), headers=headers)
