"""Extracts the source of a pinned release."""

import compileall
import fcntl
import io
import subprocess
import tarfile

import pytest

from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import ROOT
from tests.support.requirements import require_programs, unavailable


def extract_release(commit, directory, paths=("garage_lite",)):
    """Return a new subdirectory with these paths of a release, taken from the git history."""
    git = ["git", "-C", str(ROOT)]
    require_programs("git")
    found = subprocess.run([*git, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True)
    if found.returncode:
        unavailable(f"commit {commit} is not available; use a full clone: {found.stderr.decode()}")
    data = subprocess.check_output([*git, "archive", commit, *paths])
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        archive.extractall(directory / commit)
    return directory / commit


def shared_tree(commit, tmp_path_factory):
    """Return the package of a release. Tests share it and its bytecode, and must not change it."""
    base = tmp_path_factory.getbasetemp()
    directory = (base.parent if base.name.startswith("popen-gw") else base) / "releases"
    with directory.with_name(f"{commit}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # All workers of a run use this directory.
        if not (directory / commit).exists():
            compileall.compile_dir(extract_release(commit, directory), quiet=2)
    return directory / commit


@pytest.fixture(scope="session")
def released_tree(tmp_path_factory):
    """The package of the previous release, the only one that runs beside this tree or after it."""
    return shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
