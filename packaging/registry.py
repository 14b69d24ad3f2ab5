"""Pushes a release's container images to a registry, with skopeo.

A release has an archive for each architecture and user. In the registry, one tag stands for all
architectures. The layers and the configuration are those of the archives, so a pulled image has
the same id as a loaded one. Only the manifests are written anew, in Docker's format, because Podman
ignores the health check of an image in OCI's format.
"""

from __future__ import annotations

import base64
import hashlib
import json
import subprocess
import tarfile
import tempfile
from pathlib import Path
from typing import Any, Final, NamedTuple

import environment
from builders import container
from builders.architectures import ARCHITECTURES

LATEST: Final = "latest"
_DOCKER: Final = "application/vnd.docker."
_RETRIES: Final = 3


class Login(NamedTuple):
    user: str
    token: str


def push(folder: Path, version: str, name: str, login: Login) -> bool:
    """Push the folder's images as `name`, such as ghcr.io/owner/repository. Returns False if it
    has none. Exits on failure, and can then be repeated."""
    archives = {ending: _archives(folder, version, ending) for ending in container.USERS}
    if not any(archives.values()):
        return False
    if environment.ensure_commands({"skopeo": "skopeo"}):
        raise SystemExit("needed to publish the container image, and not installable here: skopeo")
    with tempfile.TemporaryDirectory() as directory:
        # In a file, because other users of the machine can read a command line.
        authority = _write_login(Path(directory, "auth.json"), name, login)
        sources = {ending: Path(directory, f"image{ending}") for ending in archives}
        for ending, source in sources.items():
            _merge(archives[ending], source)
        # `latest` moves only once the version's own tags are complete.
        for tag in (version, LATEST):
            for ending, source in sources.items():
                copy = ["skopeo", "copy", "--all", "--preserve-digests", "--quiet"]
                options = [f"--retry-times={_RETRIES}", f"--dest-authfile={authority}"]
                environment.run(
                    [*copy, *options, f"dir:{source}", f"docker://{name}:{tag}{ending}"]
                )
    return True


def why_not_public(name: str, version: str) -> str:
    """Return skopeo's error if the image can't be pulled without a login, and otherwise ""."""
    inspect = ["skopeo", "inspect", "--raw", "--no-creds", f"--retry-times={_RETRIES}"]
    done = subprocess.run([*inspect, f"docker://{name}:{version}"], capture_output=True, text=True)
    return f"skopeo failed: {done.stderr.strip()}" if done.returncode else ""


def _archives(folder: Path, version: str, ending: str) -> list[Path]:
    paths = (folder / container.archive_name(version, arch, ending) for arch in ARCHITECTURES)
    return [path for path in paths if path.exists()]


def _write_login(file: Path, name: str, login: Login) -> Path:
    encoded = base64.b64encode(f"{login.user}:{login.token}".encode()).decode()
    file.touch(0o600)
    file.write_text(json.dumps({"auths": {name.partition("/")[0]: {"auth": encoded}}}))
    return file


def _merge(archives: list[Path], target: Path) -> None:
    """Write one image of several architectures, in the form of skopeo's transport `dir`."""
    target.mkdir()
    (target / "version").write_text("Directory Transport Version: 1.1\n")
    listed = {
        "schemaVersion": 2,
        "mediaType": f"{_DOCKER}distribution.manifest.list.v2+json",
        "manifests": [_add_image(archive, target) for archive in archives],
    }
    (target / "manifest.json").write_text(json.dumps(listed))


def _add_image(archive: Path, target: Path) -> dict[str, Any]:
    """Copy an archive's image into the folder, and return its entry for the manifest list."""
    with tarfile.open(archive) as tar:

        def read(name: str) -> bytes:
            member = tar.extractfile(name)
            assert member is not None, name
            return member.read()

        (entry,) = json.loads(read("index.json"))["manifests"]
        original = json.loads(read(container.blob_path(entry)))
        for blob in (original["config"], *original["layers"]):
            file = target / blob["digest"].removeprefix("sha256:")
            file.write_bytes(read(container.blob_path(blob)))
    kind, layer = f"{_DOCKER}distribution.manifest.v2+json", f"{_DOCKER}image.rootfs.diff.tar.gzip"
    manifest = {
        "schemaVersion": 2,
        "mediaType": kind,
        "config": {**original["config"], "mediaType": f"{_DOCKER}container.image.v1+json"},
        "layers": [{**each, "mediaType": layer} for each in original["layers"]],
    }
    content = json.dumps(manifest).encode()
    digest = hashlib.sha256(content).hexdigest()
    (target / f"{digest}.manifest.json").write_bytes(content)
    return {
        "mediaType": kind,
        "digest": f"sha256:{digest}",
        "size": len(content),
        "platform": entry["platform"],
    }
