"""Serves the scripts and styles of the grid and the viewer, which are the console's own files.

Their path is `/_s/_/DIGEST/NAME`. No token starts with `_`, and the digest lets browsers keep them.
"""

from __future__ import annotations

import gzip
from collections.abc import Mapping
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Final

from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.request import S3Request

KEY_PREFIX: Final = b"_/"
_DIRECTORY: Final = Path(__file__).parents[2] / "console" / "static"
_PATTERNS: Final = ("photos/*.js", "photos/*.css", "vendor/photoswipe-*")


@cache
def _files() -> tuple[str, Mapping[str, bytes]]:
    """Return the digest of all files, and the compressed content of each by its name."""
    paths = sorted(path for pattern in _PATTERNS for path in _DIRECTORY.glob(pattern))
    files = {
        path.relative_to(_DIRECTORY).as_posix(): gzip.compress(path.read_bytes(), mtime=0)
        for path in paths
    }
    return blake2b(b"".join(files.values()), digest_size=8).hexdigest(), files


def asset_url(name: str) -> str:
    return f"/_s/_/{_files()[0]}/{name}"


def asset_response(request: S3Request) -> HttpResponse | None:
    """Return the file that a request names, or None if there is no such file."""
    digest, files = _files()
    wanted, _, name = request.key.removeprefix(KEY_PREFIX).decode(errors="replace").partition("/")
    if name not in files or request.method not in ("GET", "HEAD"):
        return None
    kind = "css" if name.endswith(".css") else "javascript"
    # Another digest comes from a page of another release, during an update.
    caching = "max-age=31536000, immutable" if wanted == digest else "no-store"
    headers = [
        ("Cache-Control", caching),
        ("Content-Type", f"text/{kind}; charset=utf-8"),
        ("Vary", "Accept-Encoding"),
        ("X-Content-Type-Options", "nosniff"),
    ]
    if "gzip" in (request.header("accept-encoding") or ""):
        return HttpResponse(200, [*headers, ("Content-Encoding", "gzip")], files[name])
    return HttpResponse(200, headers, gzip.decompress(files[name]))
