"""Runs a container image with runc, the runtime below Docker, Podman and Kubernetes.

The attributes of `Container` stand for the options of a compose service, with Docker's defaults.
"""

from __future__ import annotations

import json
import os
import subprocess
import tarfile
from pathlib import Path
from typing import Any, NamedTuple

import environment
from builders import container, freezing
from tests.support.process import READY_SECONDS_MAX
from tests.support.requirements import require_programs, require_root, unavailable
from tests.support.waiting import until

DEFAULT, NONROOT = "", "-nonroot"
DOCKER_CAPABILITIES = [
    *("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "NET_BIND_SERVICE"),
    *("SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
]


class Image(NamedTuple):
    root: Path
    settings: dict[str, Any]
    layers: list[str]


def unpack(archive: Path, name: str, directory: Path) -> Image:
    """Unpack the image by its OCI index, and check that Docker's manifest agrees."""
    subprocess.run(["tar", "-xf", archive, "-C", directory], check=True)
    root = directory / "root"
    subprocess.run(["umoci", "raw", "unpack", "--image", f"{directory}:{name}", root], check=True)
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    (docker,) = json.loads((directory / "manifest.json").read_text())
    assert docker["RepoTags"] == [name]
    assert all(tarfile.is_tarfile(directory / layer) for layer in docker["Layers"])
    settings = json.loads((directory / docker["Config"]).read_text())["config"]
    return Image(root, settings, docker["Layers"])


def archive(tag: str) -> Path:
    return environment.ROOT / "dist" / f"garage-lite-{freezing.version()}-amd64{tag}.oci.tar"


def built_image(tag: str, directory: Path) -> Image:
    """Unpack an image that the part `packages` has built, or end the test."""
    require_root("run a container")
    require_programs("umoci", "runc")
    if not archive(tag).exists():
        unavailable("the images are not built: run `packaging/bootstrap.py test --long packages`")
    return unpack(archive(tag), f"{container.NAME}:{freezing.version()}{tag}", directory)


def apply_fs_group(volume: Path, group: int) -> None:
    """Do what the kubelet does when it mounts a volume for a pod with fsGroup."""
    for path in (volume, *volume.rglob("*")):
        os.chown(path, -1, group)
        path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))


class Container:
    """One container, with a network of its own. Its writable layer outlasts a restart."""

    def __init__(self, image: Image, directory: Path) -> None:
        self.directory, self.settings = directory, image.settings
        self.root, self.log = directory / "root", directory / "log"
        directory.mkdir()
        subprocess.run(["cp", "-al", image.root, self.root], check=True)
        self.mounts: dict[str, Path] = {}
        self.read_only_mounts: list[str] = []
        self.network: str | None = None
        """The path of a network namespace to join."""
        self.groups: list[int] = []
        self.environment: dict[str, str] = {}
        self.entrypoint: list[str] | None = None
        self.command: list[str] = []
        self.user: str = image.settings["User"]
        self.capabilities = DOCKER_CAPABILITIES
        self.no_new_privileges = self.init = self.read_only = False
        self.process: subprocess.Popen[bytes] | None = None
        self._name = f"garage-lite-test-{os.getpid()}-{directory.name}"
        self._runc = ["runc", "--root", str(directory / "state")]

    def _specification(self) -> dict[str, Any]:
        if self.entrypoint is None:
            words = self.settings["Entrypoint"] + (self.command or self.settings["Cmd"])
        else:
            words = self.entrypoint + self.command
        uid, gid = map(int, self.user.split(":"))
        bounding = [f"CAP_{name}" for name in self.capabilities]
        held = [] if uid else bounding
        given = [f"{name}={value}" for name, value in self.environment.items()]
        network = {"type": "network", "path": self.network or ""}
        return {
            "ociVersion": "1.0.2",
            "root": {"path": str(self.root), "readonly": self.read_only},
            "process": {
                "user": {"uid": uid, "gid": gid, "additionalGids": self.groups},
                "args": ["/usr/bin/tini", "--"] * self.init + words,  # Docker's init is tini too
                "cwd": self.settings["WorkingDir"],
                "env": self.settings["Env"] + given,
                "noNewPrivileges": self.no_new_privileges,
                "capabilities": {"bounding": bounding, "effective": held, "permitted": held},
            },
            "mounts": [
                {"destination": "/proc", "type": "proc", "source": "proc"},
                {"destination": "/dev", "type": "tmpfs", "source": "tmpfs"},
                *(
                    {
                        "destination": point,
                        "source": str(source),
                        "options": ["bind"] + ["ro"] * (point in self.read_only_mounts),
                    }
                    for point, source in self.mounts.items()
                ),
            ],
            "linux": {"namespaces": [{"type": "pid"}, {"type": "mount"}, network]},
        }

    def launch(self) -> subprocess.Popen[bytes]:
        (self.directory / "config.json").write_text(json.dumps(self._specification()))
        run = [*self._runc, "run", "--pid-file=pid", self._name]
        # runc passes on the signals that it gets, and Go preempts its own threads with SIGURG. An
        # init that may not signal the node ends at the first one.
        quiet = os.environ | {"GODEBUG": "asyncpreemptoff=1"}
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                run, cwd=self.directory, env=quiet, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        return self.process

    def start(self) -> None:
        process, log = self.launch(), self.log.read_text
        until(lambda: "is ready" in log(), process=process, log=log)

    def refusal(self) -> str:
        """Start a container that must fail, and return its output."""
        assert self.launch().wait(READY_SECONDS_MAX) == 1, self.log.read_text()
        return self.log.read_text()

    def execute(self, *command: str) -> str:
        """Like `docker exec`. The command must succeed."""
        return _output([*self._runc, "exec", self._name, *command])

    def check_health(self) -> None:
        kind, *check = self.settings["Healthcheck"]["Test"]
        assert kind == "CMD" and self.execute(*check) == ""

    def curl(self, port: int | str, path: str, *options: str) -> str:
        """Send a request to the container's own network."""
        enter = ["nsenter", f"--target={(self.directory / 'pid').read_text()}", "--net"]
        curl = ["curl", "-sS", "--noproxy", "*", "--fail-with-body", *options]
        return _output([*enter, *curl, f"http://127.0.0.1:{port}{path}"])

    def stop(self) -> int:
        """Like `docker stop`. Returns the exit status."""
        assert self.process is not None
        _output([*self._runc, "kill", self._name, self.settings["StopSignal"]])
        return self.process.wait(READY_SECONDS_MAX)

    def stop_cleanly(self) -> None:
        status, log = self.stop(), self.log.read_text()
        assert status == 0 and "Stopped" in log and "-nonroot" not in log, log

    def remove(self) -> None:
        if self.process is not None and self.process.poll() is None:
            subprocess.run([*self._runc, "delete", "--force", self._name], capture_output=True)
            self.process.wait(READY_SECONDS_MAX)


def _output(command: list[str]) -> str:
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
