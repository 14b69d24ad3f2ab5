"""Only root installs Debian packages, and their services are neither enabled nor started."""

import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import bootstrap
import environment
import testrun


@pytest.mark.parametrize(
    ("command", "forwarded"),
    [
        ("deb-systemd-helper enable 'a b.service'", "update-state|a b.service|"),
        ("deb-systemd-helper --user enable a.service", "--user|update-state|a.service|"),
        ("deb-systemd-helper --quiet was-enabled a.service", "--quiet|was-enabled|a.service|"),
        ("update-rc.d a defaults", "a|defaults-disabled|"),
        ("deb-systemd-invoke start a.service", ""),
        ("invoke-rc.d a start", ""),
    ],
)
def test_service_commands_are_rewritten_or_dropped(tmp_path, command, forwarded):
    wrappers, system = tmp_path / "wrappers", tmp_path / "system"
    wrappers.mkdir()
    system.mkdir()
    environment.write_service_wrappers(wrappers)
    for name in environment.SERVICE_WRAPPERS:
        (system / name).write_text("#!/bin/sh\nprintf '%s|' \"$@\"\n")
        (system / name).chmod(0o755)
    output = subprocess.check_output(
        ["/bin/sh", "-c", command], env={"PATH": f"{wrappers}:{system}"}, text=True
    )
    assert output == forwarded


@pytest.fixture
def calls(tmp_path, monkeypatch):
    """Replace apt-get and sudo. Provides a function that returns their calls so far."""
    log = tmp_path / "calls"
    log.touch()
    for name in ("apt-get", "sudo"):
        script = f'#!/bin/sh\necho {name} "$@" >>{log}\ncase "$*" in *unknown*) exit 100; esac\n'
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(environment, "ROOT", tmp_path)
    monkeypatch.setattr(environment, "ensure_from_conda", lambda _: False)
    monkeypatch.setattr(environment, "_update_package_lists", lambda: None)
    return lambda: log.read_text().splitlines()


def test_an_ordinary_user_is_told_what_is_missing_and_sudo_is_not_tried(calls, monkeypatch, capfd):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.delenv("CI", raising=False)
    testrun._install(["mutants"])
    assert calls() == []
    told = capfd.readouterr().err
    assert "will be skipped: as root, `apt-get install curl e2fsprogs git iproute2 openssl" in told
    assert "will be skipped: install Node.js 26 with npm, or micromamba." in told


def test_a_package_that_apt_does_not_know_does_not_keep_the_others_out(calls, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert not environment.install_packages(["known", "unknown"])
    assert [call.rpartition("/bin ")[2] for call in calls()] == [
        "known unknown",
        "known",
        "unknown",
    ]


def test_the_first_command_installs_no_debian_package(calls, monkeypatch, tmp_path):
    started = []
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os, "execv", lambda _, words: started.append(words))
    monkeypatch.setattr(environment, "ensure_venv", lambda: tmp_path / "python")
    bootstrap.quick_start()
    assert started == [[str(tmp_path / "garage-lite"), "quick-start"]] and calls() == []


@pytest.mark.parametrize(("version", "expected"), [(sys.version, True), ("3.99.0", False)])
def test_an_environment_of_another_python_is_not_reused(tmp_path, version, expected):
    python = tmp_path / "python"
    python.write_text(f"#!/bin/sh\necho '{version}'\n")
    python.chmod(0o755)
    assert environment._works(python) is expected


def test_a_python_without_ensurepip_is_told_the_remedy_and_deletes_nothing(tmp_path):
    python = tmp_path / "python"
    python.write_text('#!/bin/sh\ncase "$*" in *ensurepip*) exit 1; esac\necho 3.15.0\n')
    python.chmod(0o755)
    (kept := tmp_path / "venv" / "kept").mkdir(parents=True)
    with pytest.raises(SystemExit, match="Install its venv package"):
        environment._ensure_pip(kept.parent, python)
    assert kept.exists()


def test_listed_packages_are_installed_again_for_another_python(tmp_path, monkeypatch):
    made = []
    monkeypatch.setattr(environment, "_ensure_pip", lambda _, base: made.append(base.name))
    monkeypatch.setattr(environment, "_pip_install", lambda *_: None)
    monkeypatch.setattr(environment, "_version_of", lambda python: python.name)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "python").touch()
    for version in ("3.14", "3.14", "3.15"):
        environment.ensure_listed(tmp_path, environment.LOCK / "run.txt", tmp_path / version)
    assert made == ["3.14", "3.15"]


@pytest.mark.parametrize(("script", "is_found"), [("echo 3.14.1", True), ("exit 127", False)])
def test_another_python_is_taken_from_path_only_if_it_runs(tmp_path, monkeypatch, script, is_found):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(environment, "ROOT", tmp_path)
    python = tmp_path / "python3.14"
    python.write_text(f"#!/bin/sh\n{script}\n")
    python.chmod(0o755)
    assert environment.find_python("3.14") == (python if is_found else None)


@pytest.mark.parametrize(("platform", "version"), [("darwin", (3, 9)), ("win32", (3, 15))])
def test_an_unsupported_system_gets_one_sentence(platform, version):
    sentence = bootstrap.unsupported(platform, version, ["bootstrap.py", "run"])
    assert "use its container" in sentence and ". " not in sentence


def test_an_old_python_gets_the_same_command_with_uv():
    command = ["packaging/bootstrap.py", "test", "-k", "a or b"]
    first, _, with_uv, last = bootstrap.unsupported("linux", (3, 14), command).splitlines()
    assert "needs Python 3.15 or newer" in first and "single file" in last
    assert (
        with_uv == "    uv run --no-project --python 3.15 packaging/bootstrap.py test -k 'a or b'"
    )
    assert not bootstrap.unsupported("linux", (3, 15), command)


def test_workers_that_need_one_python_at_once_install_it_once(tmp_path, monkeypatch):
    installed = []

    def install(command):
        installed.append(command[-1])
        time.sleep(0.1)
        command[-2].mkdir(exist_ok=True)

    monkeypatch.setattr(environment, "ROOT", tmp_path)
    monkeypatch.setattr(environment, "run", install)
    monkeypatch.setattr(environment.shutil, "which", {"micromamba": "/micromamba"}.get)
    with ThreadPoolExecutor(2) as pool:
        found = set(pool.map(environment.find_python, ["3.6", "3.6"]))
    assert installed == ["python=3.6"]
    assert found == {tmp_path / "build/python-3.6/bin/python3"}
