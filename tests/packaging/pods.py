"""Does a kubelet's work for rendered manifests: runs their pods with runc, in a private network."""

from __future__ import annotations

import base64
import os
import re
import subprocess
from pathlib import Path
from typing import Any

from tests.packaging.containers import Container, Image, apply_fs_group
from tests.support.waiting import until

Manifest = dict[str, Any]


def only(manifests: list[Manifest], kind: str) -> Manifest:
    (found,) = (each for each in manifests if each["kind"] == kind)
    return found


def _expand(text: str, variables: dict[str, str]) -> str:
    """Replace `$(NAME)` and `$$`, as Kubernetes does in commands and variables."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda m: variables.get(m[1], m[0]) if m[1] else "$", text)


class Kubelet:
    """Pods get a new address at each start, and find each other only by their DNS names."""

    def __init__(self, image: Image, directory: Path) -> None:
        self._image, self._directory = image, directory
        self._namespaces: list[subprocess.Popen[bytes]] = []
        self._containers: list[Container] = []
        self._names: dict[str, str] = {}
        self.addresses: dict[Container, str] = {}
        self._host = self._new_namespace()
        self._ip(self._host, "link add pods up type bridge", "address add 10.0.0.1/24 dev pods")

    def _new_namespace(self) -> int:
        self._namespaces.append(held := subprocess.Popen(["unshare", "--net", "sleep", "3600"]))
        until(lambda: os.readlink(f"/proc/{held.pid}/ns/net") != os.readlink("/proc/self/ns/net"))
        return held.pid

    def _ip(self, namespace: int, *lines: str) -> None:
        command = ["nsenter", f"--target={namespace}", "--net", "ip", "-batch", "-"]
        subprocess.run(command, input="\n".join(lines), text=True, check=True)

    def _connect(self, box: Container, dns_name: str) -> None:
        pod, number = self._new_namespace(), len(self._namespaces)
        address = self.addresses[box] = self._names[dns_name] = f"10.0.0.{number}"
        self._ip(self._host, f"link add v{number} up master pods type veth peer eth0 netns {pod}")
        self._ip(pod, "link set lo up", "link set eth0 up", f"address add {address}/24 dev eth0")
        box.network = f"/proc/{pod}/ns/net"
        hosts = box.mounts["/etc/hosts"] = self._directory / "hosts"
        lines = (f"{address} {name}\n" for name, address in self._names.items())
        hosts.write_text("127.0.0.1 localhost\n" + "".join(lines))

    def run(self, manifests: list[Manifest], kind: str, ordinal: int = 0) -> Container:
        """Start a pod of the StatefulSet or of the Job, without waiting for it."""
        owner = only(manifests, kind)
        name, pod = f"{owner['metadata']['name']}-{ordinal}", owner["spec"]["template"]["spec"]
        (described,), user = pod["containers"], pod["securityContext"]
        box = Container(self._image, self._directory / f"pod{len(self._containers)}")
        self._containers.append(box)
        self._connect(box, f"{name}.{owner['spec'].get('serviceName')}.default.svc")
        box.user, box.groups = f"{user['runAsUser']}:{user['runAsGroup']}", [user["fsGroup"]]
        security = described["securityContext"]
        assert security["capabilities"] == {"drop": ["ALL"]}
        box.capabilities, box.read_only = [], security["readOnlyRootFilesystem"]
        box.no_new_privileges = not security["allowPrivilegeEscalation"]
        for each in described["env"]:
            box.environment[each["name"]] = _value(each, name, manifests, box.environment)
        box.entrypoint = described.get("command")
        box.command = [_expand(word, box.environment) for word in described["args"]]
        for mount in described.get("volumeMounts", ()):
            volume = self._directory / f"{mount['name']}-{name}"
            volume.mkdir(exist_ok=True)
            for source in (each for each in pod["volumes"] if each["name"] == mount["name"]):
                files = only(manifests, "ConfigMap")
                assert source["configMap"]["name"] == files["metadata"]["name"]
                for file, text in files["data"].items():
                    (volume / file).write_text(text)
            apply_fs_group(volume, user["fsGroup"])
            box.mounts[mount["mountPath"]] = volume
            box.read_only_mounts += [mount["mountPath"]] * mount.get("readOnly", False)
        box.launch()
        return box

    def passes(self, manifests: list[Manifest], box: Container, probe: str) -> bool:
        """Send a probe's request to the pod's address, from outside the pod."""
        (described,) = only(manifests, "StatefulSet")["spec"]["template"]["spec"]["containers"]
        get = described[probe]["httpGet"]
        (port,) = (one["containerPort"] for one in described["ports"] if one["name"] == get["port"])
        headers = [f"-H{one['name']}: {one['value']}" for one in get.get("httpHeaders", ())]
        enter = ["nsenter", f"--target={self._host}", "--net"]
        curl = ["curl", "-sf", "--noproxy", "*", f"-m{described[probe]['timeoutSeconds']}"]
        url = f"http://{self.addresses[box]}:{port}{get['path']}"
        return not subprocess.run([*enter, *curl, *headers, url], capture_output=True).returncode

    def logs(self) -> str:
        return "\n".join(box.log.read_text()[-3000:] for box in self._containers)

    def close(self) -> None:
        for box in self._containers:
            box.remove()
        for held in self._namespaces:
            held.kill()
            held.wait()


def _value(variable: Manifest, pod: str, manifests: list[Manifest], earlier: dict[str, str]) -> str:
    if "value" in variable:
        return _expand(variable["value"], earlier)
    if variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}:
        return pod
    wanted, secret = variable["valueFrom"]["secretKeyRef"], only(manifests, "Secret")
    assert wanted["name"] == secret["metadata"]["name"]
    return base64.b64decode(secret["data"][wanted["key"]]).decode()
