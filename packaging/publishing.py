"""Builds all products of a release, and lays them out in a folder for a static web server."""

from __future__ import annotations

import contextlib
import datetime
import fcntl
import functools
import hashlib
import json
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import build
import environment
from builders import changelog, freezing, inventory, repository, security
from builders.architectures import ARCHITECTURES, Architecture
from builders.publisher import Publisher
from builders.steps import Step
from checks import boardtest
from image import boards, imager

WORK: Final = freezing.BUILD / "release"
LIST: Final = "garage-lite.update"
BUILD_RECORD: Final = "build.json"
"""Tells the signing step the version, the address and the public keys of an unsigned release."""
_NOT_BUILT_IN: Final = re.compile(
    r"\tpackaging/(checks/.*|results\.md|"
    r"(bootstrap|check|feeds|github.*|registry|release|selftest|testrun|watch)\.py)$"
)


@contextlib.contextmanager
def exclusively() -> Iterator[None]:
    """Exit if this checkout is already making a release."""
    WORK.mkdir(parents=True, exist_ok=True)
    with (WORK / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise SystemExit("this checkout is already making a release") from None
        yield


def source_digest() -> str:
    """A hash of the files that products are made from. Exits unless the checkout is clean."""
    git = ("git", "-C", str(environment.ROOT))
    status = subprocess.run([*git, "status", "--porcelain"], capture_output=True, text=True)
    if status.returncode or status.stdout:
        raise SystemExit(f"a release needs a clean Git checkout:\n{status.stdout}{status.stderr}")
    listing = [*git, "ls-tree", "-r", "HEAD", changelog.NAME, "LICENSE", "garage_lite", "packaging"]
    lines = subprocess.check_output(listing, text=True).splitlines()
    used = "\n".join(line for line in lines if not _NOT_BUILT_IN.search(line))
    return hashlib.sha256(used.encode()).hexdigest()


def build_products(names: Sequence[str], publisher: Publisher) -> list[Path]:
    """Build and self-test what is missing for these architectures.

    Returns their files, and those of other architectures that were built from the same inputs.
    """
    changelog.section(freezing.version())  # Fail now, and not after the first build.
    inputs = [source_digest(), *publisher]
    return [
        file
        for name, arch in ARCHITECTURES.items()
        for file in _products(arch, publisher, inputs, may_build=name in names)
    ]


def _products(
    arch: Architecture, publisher: Publisher, inputs: list[str], *, may_build: bool
) -> list[Path]:
    def ensure(step: Step, make: Callable[[build.Build], object]) -> bool:
        def run(target: Path) -> None:
            make(build.Build(arch, publisher, target))
            if source_digest() != inputs[0]:
                raise SystemExit("the checkout changed during the build")

        if step.is_done() and not _lacks_updates(step, arch):
            environment.say(f"{step.directory.name}: already built")
            return True
        if not may_build:
            environment.say(f"{arch.debian}: left out of this release")
            return False
        environment.say(f"{step.directory.name}: building")
        step.run(run)
        shutil.rmtree(freezing.BUILD / arch.debian, ignore_errors=True)  # several GiB
        return True

    programs = Step(WORK / f"{arch.debian}-programs", inputs)
    if not ensure(programs, lambda each: each.programs(deb=True, oci=True)):
        return []
    (package,) = programs.directory.glob("*.deb")
    files = programs.files()
    tested = Step(WORK / f"{arch.debian}-selftest", [inventory.sha256(file) for file in files])
    if not ensure(tested, lambda _: boardtest.try_programs(arch.debian, package)):
        return []
    for name in (name for name, of in boards.IMAGES.items() if of == arch.debian):
        image = Step(WORK / f"{name}-image", [*inputs, inventory.sha256(package)])
        if not ensure(image, functools.partial(build.Build.image, package=package, name=name)):
            return []
        files += image.files()
    return files


def _lacks_updates(step: Step, arch: Architecture) -> bool:
    products = [file for file in step.files() if inventory.path_of(file).exists()]
    return any(security.outdated(product, arch) for product in products)


def require_replaceable(output: Path) -> None:
    """Exit unless `output` is absent, is empty, or holds only an earlier release."""
    if not output.exists():
        return
    if not output.is_dir() or output.is_mount():
        raise SystemExit(f"{output} can't be replaced: choose a new folder")
    others = {path.name for path in output.iterdir()}
    if "SHA256SUMS" in others and others & {LIST, BUILD_RECORD}:
        others -= {"SHA256SUMS", "SHA256SUMS.asc", "apt", LIST}
        others -= set((output / "SHA256SUMS").read_text().split())
    if others:
        raise SystemExit(f"{output} would be replaced, but it holds {min(others)}")


@contextlib.contextmanager
def replacing(output: Path) -> Iterator[Path]:
    """Provide an empty folder, which takes the place of `output` if the body succeeds."""
    output.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=f".{output.name}-", dir=output.parent) as name:
        folder = Path(name, "new")
        folder.mkdir()
        yield folder
        require_replaceable(output)
        if output.exists():
            output.rename(Path(name, "old"))
        folder.rename(output)


def complete(folder: Path, publisher: Publisher, apt_keys: str) -> None:
    """Add everything to a folder of products that does not need a secret key."""
    name = f"garage-lite-{freezing.version()}"
    source = folder / f"{name}.tar.gz"
    environment.run(["git", "archive", f"--prefix={name}/", f"--output={source}", "HEAD"])
    repository.build_unsigned(folder, folder / "apt", apt_keys)
    shutil.copy(folder / "apt" / repository.KEYRING, folder)
    shutil.copy(environment.ROOT / "packaging" / "selftest.py", folder)
    shutil.copy(changelog.FILE, folder)
    if any(boards.image_name(image) in imager.DEVICES for image in folder.glob("*.img.xz")):
        imager.write(folder, publisher.url, datetime.datetime.now(datetime.UTC).date())
    keys = {"everyday": publisher.update_key, "offline": publisher.second_key}
    record = {"version": freezing.version(), "url": publisher.url, "keys": keys}
    (folder / BUILD_RECORD).write_text(json.dumps(record))


def require_unsigned(folder: Path) -> None:
    """Exit unless the folder has exactly what `release.py build` wrote, apart from apt/."""
    if not all((folder / name).is_file() for name in (BUILD_RECORD, "SHA256SUMS")):
        raise SystemExit(f"{folder} is not the output of `release.py build`")
    # Signing would copy the target of a link, which could be a secret key, into the release.
    if link := next((path for path in folder.rglob("*") if path.is_symlink()), None):
        raise SystemExit(f"{link} is a symbolic link")
    listed = set((folder / "SHA256SUMS").read_text().splitlines())
    files = [path for path in folder.iterdir() if path.is_file() and path.name != "SHA256SUMS"]
    if differing := listed ^ {f"{inventory.sha256(path)}  {path.name}" for path in files}:
        raise SystemExit(f"{min(differing).split()[-1]} in {folder} has changed since the build")
