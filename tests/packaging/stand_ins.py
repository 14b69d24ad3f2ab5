"""A publisher who runs release.py on stand-ins for the built products."""

import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import environment
import publishing
import release
from builders import changelog, freezing, inventory, roots
from builders.licences import Component
from garage_lite.core.wire import hello
from garage_lite.updates.program import own_architecture

OWNER = "release@example.org"


def make_gpg_key(name):
    make = ["gpg", "--batch", "--passphrase", "", "--quick-gen-key", name, "ed25519"]
    subprocess.run(make, check=True, capture_output=True)


@contextlib.contextmanager
def gnupg(monkeypatch):
    """A keyring with OWNER's key. GnuPG's sockets need a short path."""
    with tempfile.TemporaryDirectory(prefix="gpg-") as home:
        monkeypatch.setenv("GNUPGHOME", home)
        make_gpg_key(OWNER)
        try:
            yield
        finally:
            subprocess.run(["gpgconf", "--kill", "all"], check=True)


class Publishing:
    """`keys` names the secret everyday and offline keys, which are made on first use."""

    def __init__(self, directory, monkeypatch):
        self.directory, self.keys, self.gpg_keys = directory, ("everyday", "offline"), [OWNER]
        self.version, self.url, self.published = "", "https://example.org/", None
        self.write_program = lambda file, settings: file.write_text(self.version)
        self._monkeypatch = monkeypatch
        monkeypatch.setattr(freezing, "version", lambda: self.version)
        monkeypatch.setattr(changelog, "section", lambda version: f"- News of **{version}**")
        monkeypatch.setattr(publishing, "WORK", directory / "work")
        monkeypatch.setattr(publishing, "build_products", self._products)
        monkeypatch.setattr(release, "with_packages", bool)
        monkeypatch.setattr(roots, "require_root", bool)
        run = environment.run

        def without_the_source(command, **options):
            run(["true"] if command[:2] == ["git", "archive"] else command, **options)

        monkeypatch.setattr(environment, "run", without_the_source)

    def follows(self, version):
        """Make `version` the previous release that the source states from now on."""
        self._monkeypatch.setattr(hello, "PREVIOUS_VERSION", version)

    def key(self, name) -> Path:
        if not (file := self.directory / f"{name}.key").exists():
            release.make_key(file)
        return file

    def _products(self, _, settings):
        folder, arch = Path(tempfile.mkdtemp(dir=self.directory)), own_architecture()
        (folder / "tree/DEBIAN").mkdir(parents=True)
        (folder / "tree/DEBIAN/control").write_text(
            f"Package: garage-lite\nVersion: {self.version}\nArchitecture: {arch}\n"
            f"Maintainer: {settings.maintainer}\nDescription: a stand-in\n"
        )
        subprocess.run(["dpkg-deb", "-Znone", "--build", folder / "tree", folder], check=True)
        self.write_program(program := folder / f"garage-lite-{self.version}-{arch}", settings)
        qualifiers = f"?arch={arch}&distro=trixie"
        expat = Component("libexpat1", "2.5.0-1", "deb/debian", ("MIT",), (), qualifiers)
        inventory.write(program, "application", self.version, [expat])
        return [file for file in folder.glob("garage-lite*") if file.is_file()]

    def run(self, verb, *words):
        """Run release.py with the options that are always the same, and then `words`."""
        everyday, offline = map(self.key, self.keys)
        usual = []
        if verb in ("make", "sign-release", "renew"):
            usual += [f"--key={everyday}", *(f"--gpg-key={each}" for each in self.gpg_keys)]
        if verb in ("make", "build"):
            usual += [f"--second-key={offline}.pub", f"--url={self.url}"]
            usual += [f"--maintainer=Nobody <{OWNER}>"]
        self._monkeypatch.setattr(sys, "argv", ["release.py", verb, *usual, *map(str, words)])
        os.umask(umask := os.umask(0o022))
        try:
            release.main()
        finally:
            os.umask(umask)

    def release(self, version, *words) -> Path:
        """Make a release that follows the last one, in a folder of its own."""
        self.version, folder = version, self.directory / version
        previous = f"--previous={self.published}" if self.published else "--first"
        self.run("make", previous, f"--output={folder}", *words)
        self.published = folder
        return folder
