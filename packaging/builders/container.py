"""Builds the container images without a container engine.

Both have the same two layers: the files that the program needs from Debian, and the frozen program
as a folder. They have the shell and tools that compose files expect of MinIO's image, and no
package manager. Each archive is an OCI image layout, with the manifest.json that `docker save`
adds, so that old and new engines load it. It holds one image, because `podman pull` takes no more.
"""

from __future__ import annotations

import datetime
import gzip
import hashlib
import io
import json
import os
import re
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from builders import freezing, inventory, licences, roots
from builders.architectures import Architecture
from builders.cache import Cache
from builders.freezing import Frozen

NAME: Final = "localhost/garage-lite"
"""With `localhost`, an engine that lacks the image does not look for it in a public registry."""
USER_ID: Final = 1000
USERS: Final = {"-nonroot": f"{USER_ID}:{USER_ID}", "": "0:0"}
"""Each image's user, by the ending of its tag. Root changes to the volume's owner."""
VOLUME: Final = "/data"
PROGRAM_DIRECTORY: Final = "/opt/garage-lite-container"
PORTS: Final = (3901, 3902, 9000, 9001)
_LIBRARIES: Final = """
    libbrotli1 libcap-ng0 libcom-err2 libcurl4t64 libffi8 libgmp10 libgnutls30t64 libgssapi-krb5-2
    libhogweed6t64 libidn2-0 libk5crypto3 libkeyutils1 libkrb5-3 libkrb5support0 libldap2
    libminiupnpc18 libnettle8t64 libnghttp2-14 libnghttp3-9 libp11-kit0 libpsl5t64 librtmp1
    libsasl2-2 libssh2-1t64 libssl3t64 libtasn1-6 libtinfo6 libunistring5 libzstd1 zlib1g
"""
"""What bash, curl, setpriv and upnpc are linked with."""
_ZONES: Final = r"/usr/share/zoneinfo/(?!right/|posix/|localtime).*"
DEBIAN_FILES: Final = {
    **dict.fromkeys(_LIBRARIES.split(), r"/usr/lib/[^/]+/[^/]+\.so[.\d]*"),
    "base-files": r"/bin|/lib|/lib64|/usr/share/common-licenses/.*",  # three links into /usr
    "bash": r"/usr/bin/bash",
    "busybox": r"/usr/bin/busybox",
    "curl": r"/usr/bin/curl",
    "util-linux": r"$^",  # `_commands` takes setpriv
    "ca-certificates": r"$^",  # joined into one file by `_system_files`
    "lego": r"/usr/bin/lego",
    "libc-bin": r"/usr/lib/locale/C\.utf8/.*",
    "libc6": r"/usr/lib[^/]*/([^/]+/)?[^/]+\.so[.\d]*",
    "libgcc-s1": r".*/libgcc_s\.so\.1",
    "miniupnpc": r"/usr/bin/upnpc",
    "tini": r"/usr/bin/tini",
    "tzdata": _ZONES,
    "tzdata-legacy": _ZONES,  # Browsers still report names such as Asia/Calcutta.
}
"""The Debian packages, and a pattern for the files that the image takes from each."""

_SCRIPTS: Final = Path(__file__).parent.parent / "container"
_BUSYBOX_COMMANDS: Final = """
    [ awk basename cat chmod chown cp cut date df dirname du echo env false find grep head hostname
    id kill ln ls mkdir mv nc printf ps rm rmdir sed seq sleep sort stat tail tee test timeout touch
    tr true vi wc wget which xargs
"""
_CERTIFICATES: Final = "/etc/ssl/certs/ca-certificates.crt"
_PLATFORMS: Final = {
    "amd64": {"architecture": "amd64"},
    "arm64": {"architecture": "arm64"},
    "armhf": {"architecture": "arm", "variant": "v7"},
}
_MEDIA_TYPE: Final = "application/vnd.oci.image."
_SECOND_NS: Final = 1_000_000_000


class Link(NamedTuple):
    target: str


class Directory(NamedTuple):
    mode: int = 0o755
    owner: int = 0


class Executable(NamedTuple):
    source: Path
    mode: int = 0o755
    owner: int = 0


Entry = Path | bytes | Link | Directory | Executable
"""A member of an archive: a file or link to copy, a file's content, a link or a directory."""


class Layer(NamedTuple):
    packed: bytes
    diff_id: str
    """The digest before compression."""


def build(frozen: Frozen, arch: Architecture, target: Path, cache: Cache | None) -> list[Path]:
    """Build the images and their SBOMs in `target`. Returns the archives, root's last."""
    root = freezing.BUILD / arch.debian / "container"

    def unpack() -> None:
        roots.make_root(root, arch, list(DEBIAN_FILES))

    if cache is None:
        unpack()
    else:
        inputs: list[str | Path] = [roots.mirror(), *DEBIAN_FILES, Path(roots.__file__)]
        cache.restore_or_make(root, f"container-root-{arch.debian}", inputs, unpack)
    version = freezing.version()
    components = licences.of_unpacked(root, DEBIAN_FILES, arch.debian, roots.SUITE)
    if cache is None:  # a build for the tests saves these downloads
        components += licences.of_static_libraries(root, DEBIAN_FILES, arch.debian, roots.SUITE)
    components += frozen.components
    program = _program_files(frozen.directory)
    program[f"/usr/share/doc/garage-lite/{licences.FILE}"] = licences.notice(components).encode()
    contents = [_system_files(root) | _commands(root), program]
    products = write_images(contents, arch, target, level=6 if cache is None else 1)
    for product in products:
        inventory.write(product, "container", version, components)
    return products


def write_images(
    contents: list[dict[str, Entry]], arch: Architecture, target: Path, *, level: int
) -> list[Path]:
    """Write an archive for each tag, with layers of these contents at gzip's `level`.

    The same arguments, files and commit give the same bytes.
    """
    version, stamp = freezing.version(), int(freezing.commit_time())
    plain = (_tar(each, stamp) for each in contents)
    layers = [Layer(gzip.compress(each, level, mtime=0), _digest(each)) for each in plain]
    products = []
    for ending in USERS:
        products.append(target / archive_name(version, arch.debian, ending))
        products[-1].write_bytes(_archive(layers, arch, version, ending, stamp))
    return products


def archive_name(version: str, arch: str, ending: str) -> str:
    return f"garage-lite-{version}-{arch}{ending}.oci.tar"


def _system_files(root: Path) -> dict[str, Entry]:
    authorities = sorted((root / "usr/share/ca-certificates").rglob("*.crt"))
    user = f"garage-lite:x:{USER_ID}:{USER_ID}::{VOLUME}:/nonexistent\n"
    entries: dict[str, Entry] = {
        "/etc/passwd": f"root:x:0:0::/root:/nonexistent\n{user}".encode(),
        "/etc/group": f"root:x:0:\ngarage-lite:x:{USER_ID}:\n".encode(),
        "/etc/nsswitch.conf": b"passwd: files\ngroup: files\nhosts: files dns\n",
        _CERTIFICATES: b"".join(path.read_bytes().rstrip() + b"\n" for path in authorities),
        "/usr/lib/ssl/cert.pem": Link(_CERTIFICATES),
        "/tmp": Directory(0o1777),
        "/run/garage-lite": Directory(0o1777),  # for the link to the volume, as any user
        VOLUME: Directory(owner=USER_ID),
    }
    for name, _, files in roots.unpacked_packages(root):
        if name in DEBIAN_FILES:
            wanted = re.compile(rf"{DEBIAN_FILES[name]}|/usr/share/doc/[^/]+/copyright")
            entries |= {file: root / file[1:] for file in files if wanted.fullmatch(file)}
    return entries


def _commands(root: Path) -> dict[str, Entry]:
    """Return the commands, under the paths that they have in MinIO's and Garage's images."""
    targets = {
        **dict.fromkeys(_BUSYBOX_COMMANDS.split(), "/usr/bin/busybox"),
        "sh": "/usr/bin/bash",
        **dict.fromkeys(("minio", "silo", "docker-entrypoint.sh"), "/usr/bin/garage-lite"),
    }
    return {
        **{f"/usr/bin/{name}": Link(target) for name, target in targets.items()},
        "/garage": Link("/usr/bin/garage-lite"),
        "/opt/bin/minio": Link("/usr/bin/garage-lite"),
        "/usr/bin/mc": Executable(_SCRIPTS / "mc"),
        # Only root can reach it, and only to become the unprivileged user.
        "/usr/libexec/garage-lite": Directory(0o700),
        "/usr/libexec/garage-lite/setpriv": Executable(root / "usr/bin/setpriv", 0o6555, USER_ID),
    }


def _program_files(directory: Path) -> dict[str, Entry]:
    return {
        "/usr/bin/garage-lite": Executable(_SCRIPTS / "garage-lite"),
        **{
            f"{PROGRAM_DIRECTORY}/{path.relative_to(directory)}": path
            for path in directory.rglob("*")
            if path.is_symlink() or path.is_file()
        },
    }


def runtime_settings(version: str, user: str) -> dict[str, Any]:
    """Return the part of the image's configuration that says how to run it."""
    return {
        "User": user,
        # A backup needs temporary files, and the volume may be the only place that is writable.
        "Env": [
            "PATH=/usr/bin",
            "LANG=C.UTF-8",
            f"GARAGE_LITE_VOLUME={VOLUME}",
            f"TMPDIR={VOLUME}",
        ],
        "Entrypoint": ["/usr/bin/garage-lite"],
        "Cmd": ["server"],
        "WorkingDir": "/",
        "Volumes": {VOLUME: {}},
        "ExposedPorts": {f"{port}/tcp": {} for port in PORTS},
        "StopSignal": "SIGTERM",
        "Healthcheck": {
            "Test": ["CMD", "garage-lite", "health", "--quiet"],
            "Interval": 30 * _SECOND_NS,
            "Timeout": 20 * _SECOND_NS,
            "StartPeriod": 60 * _SECOND_NS,
            "Retries": 3,
        },
        "Labels": {
            "org.opencontainers.image.title": "Garage Lite",
            "org.opencontainers.image.version": version,
            "org.opencontainers.image.licenses": licences.OWN,
        },
    }


def _archive(
    layers: list[Layer], arch: Architecture, version: str, ending: str, stamp: int
) -> bytes:
    files: dict[str, Entry] = {"oci-layout": _json({"imageLayoutVersion": "1.0.0"})}

    def add(kind: str, content: bytes) -> dict[str, Any]:
        blob = {"mediaType": _MEDIA_TYPE + kind, "digest": _digest(content), "size": len(content)}
        files[blob_path(blob)] = content
        return blob

    packed = [add("layer.v1.tar+gzip", each.packed) for each in layers]
    platform = {"os": "linux", **_PLATFORMS[arch.debian]}
    created = f"{datetime.datetime.fromtimestamp(stamp, datetime.UTC):%Y-%m-%dT%H:%M:%SZ}"
    settings = {
        **platform,
        "created": created,
        "config": runtime_settings(version, USERS[ending]),
        "rootfs": {"type": "layers", "diff_ids": [each.diff_id for each in layers]},
        "history": [{"created": created, "created_by": "packaging/build.py"} for _ in layers],
    }
    config = add("config.v1+json", _json(settings))
    head = {"schemaVersion": 2, "mediaType": f"{_MEDIA_TYPE}manifest.v1+json"}
    manifest = add("manifest.v1+json", _json({**head, "config": config, "layers": packed}))
    name = f"{NAME}:{version}{ending}"
    names = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}
    listed = [{**manifest, "platform": platform, "annotations": names}]
    files["index.json"] = _json({"schemaVersion": 2, "manifests": listed})
    paths = [blob_path(each) for each in packed]
    files["manifest.json"] = _json(
        [{"Config": blob_path(config), "RepoTags": [name], "Layers": paths}]
    )
    return _tar(files, stamp)


def _tar(entries: Mapping[str, Entry], stamp: int) -> bytes:
    """Return a tar archive of the entries and their parent directories, sorted by name."""
    members = {name.lstrip("/"): entry for name, entry in entries.items()}
    parents = {str(parent) for name in members for parent in Path(name).parents[:-1]}
    members = {**dict.fromkeys(parents, Directory()), **members}
    result = io.BytesIO()
    with tarfile.open(fileobj=result, mode="w") as tar:
        for name, entry in sorted(members.items()):
            info, content = tarfile.TarInfo(name), b""
            info.mtime = stamp
            if isinstance(entry, Path) and entry.is_symlink():
                info.type, info.linkname = tarfile.SYMTYPE, os.readlink(entry)
            elif isinstance(entry, Path):
                content = entry.read_bytes()
                info.mode = 0o755 if entry.stat().st_mode & 0o100 else 0o644
            elif isinstance(entry, Executable):
                content, info.mode = entry.source.read_bytes(), entry.mode
                info.uid = info.gid = entry.owner
            elif isinstance(entry, Link):
                info.type, info.linkname = tarfile.SYMTYPE, entry.target
            elif isinstance(entry, Directory):
                info.type, info.mode = tarfile.DIRTYPE, entry.mode
                info.uid = info.gid = entry.owner
            else:
                content = entry
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content))
    return result.getvalue()


def blob_path(descriptor: Mapping[str, Any]) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _json(value: object) -> bytes:
    return json.dumps(value, sort_keys=True).encode()
