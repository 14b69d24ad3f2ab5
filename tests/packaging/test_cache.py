"""The build cache returns what was stored, and never a stale or partial entry."""

import os
import time

import pytest

import environment
from builders.cache import AGE_SECONDS_MAX, Cache


class Build:
    """A build whose output is the number of times that it has run."""

    def __init__(self, directory):
        self.cache = Cache(directory / "cache")
        self.target = directory / "target"
        self.runs = 0

    def __call__(self, *inputs):
        self.cache.restore_or_make(self.target, "root", inputs, self.make)
        return int((self.target / "output").read_text())

    def make(self):
        self.runs += 1
        self.target.mkdir()
        (self.target / "output").write_text(str(self.runs))

    def entries(self):
        return [path for path in self.cache.directory.iterdir() if path.is_dir()]


@pytest.fixture
def build(tmp_path):
    return Build(tmp_path)


def test_changes_to_the_target_do_not_reach_the_cache(build):
    for _ in range(3):
        assert build("a") == 1
        assert not (build.target / "extra").exists()
        (build.target / "output").write_text("99")
        (build.target / "extra").touch()


def test_the_key_is_the_content_of_the_inputs(build, tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    first.write_text("x")
    second.write_text("x")
    assert build("ab", "c", first) == build("ab", "c", second) == 1
    assert build("a", "bc", first) == 2
    first.write_text("y")
    assert build("ab", "c", first) == 3


def test_entries_expire_even_when_they_are_in_use(build, monkeypatch):
    assert (build("used"), build("unused")) == (1, 2)
    almost_expired = time.time() - AGE_SECONDS_MAX + 1000
    for entry in build.entries():
        os.utime(entry, (almost_expired, almost_expired))
    assert build("used") == 1
    later = time.time() + 2000
    monkeypatch.setattr(time, "time", lambda: later)
    assert build("used") == 3
    assert len(build.entries()) == 1


def test_an_interrupted_copy_is_not_used(build, monkeypatch):
    def interrupted(command):
        command[-1].mkdir()
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(environment, "run", interrupted)
        build("a")
    assert (build("a"), build("a")) == (2, 2)
    assert len(build.entries()) == 1


def test_the_default_directory_follows_xdg(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    assert Cache().directory == tmp_path / "garage-lite" / "build"
