#!/usr/bin/env python3
"""Set up publishing on GitHub, or run a step of the hosted workflows.

    python3 packaging/github.py setup ~/garage-lite-keys --maintainer 'NAME <EMAIL>'

The other commands take their settings from the environment: the secrets and variables that `setup`
names, and GitHub's own variables. See docs/releasing.md.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import build
import environment
import publishing
import registry
import release
from builders import freezing, publisher, repository
lazy import feeds
lazy from github_releases import Repository

GITHUB_REGISTRY: Final = "ghcr.io"
INSTRUCTIONS: Final = """\
The keys are in {folder}. Make a backup of that folder.
Your users will need the fingerprint of this GnuPG key:

{gpg_key}

1. Store two secrets in the repository's environment "release", and four variables in the
   repository. These commands do that in this checkout, with GitHub's program gh. You can also
   paste the same values into the repository's settings.

gh api --silent --method PUT 'repos/{{owner}}/{{repo}}/environments/release'
gh secret set UPDATE_KEY --env release < {folder}/release.key
gh secret set GPG_KEY --env release < {folder}/gpg.key
gh variable set UPDATE_PUBLIC_KEY < {folder}/release.key.pub
gh variable set SECOND_KEY < {folder}/second.key.pub
gh variable set GPG_PUBLIC_KEY < {folder}/apt.asc
gh variable set MAINTAINER --body {maintainer}

2. Move {folder}/second.key off your computers, and never give it to GitHub.
   Only that key can replace a stolen release.key.

3. The repository must be public, with release immutability turned off. Then publish:

git tag v{version} && git push origin v{version}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    verbs = parser.add_subparsers(dest="verb", required=True)
    setup = verbs.add_parser("setup", help="make the keys, and print where to store them")
    setup.add_argument("folder", type=Path, help="a new folder outside the checkout")
    setup.add_argument(
        "--maintainer", type=publisher.maintainer, required=True, metavar="'NAME <EMAIL>'"
    )
    steps = {"build": build_release, "sign": sign, "upload": upload, "renew": renew}
    for name, step in steps.items():
        verbs.add_parser(name, help=step.__doc__)
    arguments = parser.parse_args()
    release.with_packages()
    os.umask(0o022)
    try:
        if arguments.verb == "setup":
            print(set_up(arguments.folder.expanduser().resolve(), arguments.maintainer), end="")
        else:
            print(steps[arguments.verb]())
    except OSError as error:
        raise SystemExit(str(error)) from None


def set_up(folder: Path, maintainer: str) -> str:
    """Make the keys unless the folder has them, and return the instructions."""
    if folder.is_relative_to(environment.ROOT):
        raise SystemExit("choose a folder outside the checkout, so that no key is committed")
    if not all((folder / name).exists() for name in ("release.key", "gpg.key", "second.key.pub")):
        if folder.exists() and any(folder.iterdir()):
            raise SystemExit(f"{folder} holds other files: choose a new folder")
        with publishing.replacing(folder) as new, _temporary_keyring():
            new.chmod(0o700)
            release.make_key(new / "release.key")
            release.make_key(new / "second.key")
            _gpg("--passphrase=", "--quick-gen-key", "--", maintainer, "ed25519", "sign", "never")
            _write_private(new / "gpg.key", _gpg("--export-secret-keys"))
            (new / "apt.asc").write_text(_gpg("--export"))
    with _temporary_keyring():
        gpg_key = _gpg("--show-keys", folder / "apt.asc").strip()
    words = {"folder": shlex.quote(str(folder)), "maintainer": shlex.quote(maintainer)}
    return INSTRUCTIONS.format(version=freezing.version(), gpg_key=gpg_key, **words)


def build_release() -> Path:
    """Build and self-test all products, into dist/unsigned."""
    version, ref = freezing.version(), _optional("GITHUB_REF")
    if ref.startswith("refs/tags/") and ref != f"refs/tags/v{version}":
        raise SystemExit(f"garage_lite/__init__.py has version {version}, so tag it as v{version}")
    if not (url := _optional("RELEASE_URL")):
        # GitHub renames the "~" in a pre-release's package, which the signed list would then miss.
        if not re.fullmatch(r"[\d.]+", version):
            raise SystemExit(f"{version} is a pre-release, which can't be published on GitHub")
        _required("SECOND_KEY")
        server = _optional("GITHUB_SERVER_URL") or "https://github.com"
        url = f"{server}/{_required('GITHUB_REPOSITORY')}{publisher.GITHUB_PATH}"
    with tempfile.TemporaryDirectory() as directory:
        options = _options(
            "build",
            url=url,
            update_key=_required("UPDATE_PUBLIC_KEY"),
            second_key=_optional("SECOND_KEY"),
            apt_key=_write_private(Path(directory, "GPG_PUBLIC_KEY"), _required("GPG_PUBLIC_KEY")),
            maintainer=_required("MAINTAINER"),
        )
    return release.build_release(options)


def sign() -> Path:
    """Sign dist/unsigned, into dist/release."""
    if previous := _optional("RELEASE_URL"):
        if _optional("FIRST_RELEASE").removeprefix("v") == freezing.version():
            previous = ""
    elif current := (hosted := _repository()).current():
        hosted.require_new(freezing.version())
        previous = hosted.address(current["tag_name"])
    with _temporary_keyring() as private:
        _gpg("--import", _write_private(private / "GPG_KEY", _required("GPG_KEY")))
        listed = _gpg("--list-secret-keys", "--with-colons")
        if not (signers := re.findall(r"(?m)^sec:.*\nfpr:+(\w+):", listed)):
            raise SystemExit("GPG_KEY holds no secret key: it must be the content of gpg.key")
        options = _options(
            *("sign-release", str(build.DIST / "unsigned")),
            f"--previous={previous}" if previous else "--first",
            *(f"--gpg-key={each}" for each in signers),
            key=_write_private(private / "UPDATE_KEY", _required("UPDATE_KEY")),
        )
        return release.sign_release(options)


def upload() -> str:
    """Push the container image of dist/release, and publish that folder as a GitHub Release."""
    folder = build.DIST / "release"
    if publishing.LIST in (folder / "SHA256SUMS").read_text().split():
        raise SystemExit(f"{folder} was built with the address of another server")
    environment.run(["sha256sum", "--check", "--quiet", "SHA256SUMS"], cwd=folder)
    hosted, version = _repository(), feeds.read_published(str(folder)).feed.version
    hosted.require_new(version)  # also before the push, which would replace a published tag
    return hosted.publish(folder, version, _push_image(folder, version))


def _push_image(folder: Path, version: str) -> str:
    """Return the image's name in the repository's registry, or "" if the release has no image.

    This comes before the release, whose page must not name an image that nobody can pull.
    """
    path = _required("GITHUB_REPOSITORY")
    name = f"{_optional('REGISTRY') or GITHUB_REGISTRY}/{path.lower()}"
    user = _optional("GITHUB_ACTOR") or path.partition("/")[0]
    if not registry.push(folder, version, name, registry.Login(user, _required("GITHUB_TOKEN"))):
        return ""
    if why := registry.why_not_public(name, version):
        raise SystemExit(
            f"{name} was pushed, but can't be pulled without a login. On GitHub, open that"
            f" package's settings, make it public, and run this job again.\n{why}"
        )
    return name


def renew() -> str:
    """Extend the validity of the list in the latest GitHub Release."""
    if not (current := (hosted := _repository()).current()):
        return "No release is published yet."
    published = feeds.read_published(hosted.address(current["tag_name"]))
    with tempfile.TemporaryDirectory() as directory:
        key = release.read_key(
            _write_private(Path(directory, "UPDATE_KEY"), _required("UPDATE_KEY"))
        )
        # Anyone can sign a list that names our key beside their own.
        if published.feed.keys[-1] != (feeds.public(key), _optional("SECOND_KEY").lower()):
            raise SystemExit("UPDATE_KEY and SECOND_KEY are not the keys of the published list")
        file, now_s, days = Path(directory, "list"), int(time.time()), repository.VALID_DAYS
        file.write_bytes(feeds.signed(published.header, published.members, key, now_s, days))
        hosted.replace_list(current, file)
    return f"Version {published.feed.version} is valid for {days} days."


def _repository() -> Repository:
    api = _optional("GITHUB_API_URL") or "https://api.github.com"
    return Repository(f"{api}/repos/{_required('GITHUB_REPOSITORY')}", _required("GITHUB_TOKEN"))


def _options(*words: str, **values: str | Path) -> argparse.Namespace:
    """Parse a command line of release.py, without the options whose value is empty."""
    named = [f"--{name.replace('_', '-')}={value}" for name, value in values.items() if value]
    return release.argument_parser().parse_args([*words, *named])


def _optional(name: str) -> str:
    return os.environ.get(name, "").strip()


def _required(name: str) -> str:
    if not (value := _optional(name)):
        raise SystemExit(f"{name} is not set: see docs/releasing.md")
    return value


def _write_private(file: Path, text: str) -> Path:
    file.touch(0o600)
    file.write_text(f"{text.strip()}\n")
    return file


@contextlib.contextmanager
def _temporary_keyring() -> Iterator[Path]:
    """Make GnuPG use a private, temporary folder from now on, and provide that folder."""
    if environment.ensure_commands({"gpg": "gnupg"}):
        raise SystemExit("needed to sign, and not installable here: gpg")
    with tempfile.TemporaryDirectory(prefix="gpg-") as home:
        os.environ["GNUPGHOME"] = home
        try:
            yield Path(home)
        finally:
            environment.run(["gpgconf", "--kill", "all"])


def _gpg(*words: str | Path) -> str:
    done = subprocess.run(["gpg", "--batch", "--armor", *words], capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"gpg {' '.join(map(str, words))} failed:\n{done.stderr}")
    return done.stdout


if __name__ == "__main__":
    main()
