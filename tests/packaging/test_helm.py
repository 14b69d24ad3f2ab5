"""Checks the Helm chart with Helm, and runs what it renders in the image, without Kubernetes."""

from __future__ import annotations

import json
import subprocess
import tempfile
import threading
import tomllib
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import yaml

import environment
from builders import container, freezing
from tests.packaging.containers import NONROOT, built_image
from tests.packaging.pods import Kubelet, only
from tests.support.requirements import unavailable
from tests.support.waiting import until

CHART = environment.ROOT / "packaging" / "helm" / "garage-lite"
CONTENT = "x" * 10_000
THREE = "--set=replicaCount=3"
RESOURCES = {
    "v1": {"secrets": "Secret", "configmaps": "ConfigMap", "services": "Service"},
    "apps/v1": {"statefulsets": "StatefulSet"},
    "batch/v1": {"jobs": "Job"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
}


def helm(*words, status=0):
    if not environment.HELM.exists():
        unavailable("Helm is not installed: run `packaging/bootstrap.py test --long slow`")
    command = [environment.HELM, *words]
    with tempfile.TemporaryDirectory() as home:  # which has no credentials of a real cluster
        done = subprocess.run(command, env={"HOME": home}, capture_output=True, text=True)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr if status else done.stdout


def render(*options):
    return [each for each in yaml.safe_load_all(helm("template", "s3", CHART, *options)) if each]


@contextmanager
def installed(manifests):
    """Serve the manifests as Kubernetes' API does, and provide the options that make Helm ask."""
    groups = [{"groupVersion": each, "version": "v1"} for each in RESOURCES if "/" in each]
    documents = {
        "/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": [{"name": g["groupVersion"][:-3], "versions": [g]} for g in groups]},
    }
    for group, kinds in RESOURCES.items():
        root = f"/apis/{group}" if "/" in group else f"/api/{group}"
        listed = [{"name": name, "kind": kind, "namespaced": True} for name, kind in kinds.items()]
        documents[root] = {"groupVersion": group, "resources": listed}
        for name, kind in kinds.items():
            for each in (each for each in manifests if each["kind"] == kind):
                documents[f"{root}/namespaces/default/{name}/{each['metadata']['name']}"] = each

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            found = documents.get(self.path.partition("?")[0])
            self.send_response(200 if found else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(found).encode() if found else b"")

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        address = f"--kube-apiserver=http://127.0.0.1:{server.server_port}"
        try:
            yield address, "--dry-run=server", "--disable-openapi-validation", "--take-ownership"
        finally:
            server.shutdown()


def test_the_chart_has_the_programs_version_and_image():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == freezing.version()
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    assert values["image"]["repository"] == "ghcr.io/OWNER/REPO"
    assert values["podSecurityContext"]["runAsUser"] == container.USER_ID


@pytest.mark.tier("slow")
def test_lint_and_values():
    for count in (1, 3):
        helm("lint", "--strict", CHART, f"--set=replicaCount={count}")
    for wrong in ("replicaCount=0", "replicaCount=2", "replicaCount=4", "persistence.size=1"):
        refusal = helm("template", CHART, THREE, f"--set={wrong}", status=1)
        assert f"{wrong.partition('=')[0]} must be" in refusal
    values = "existingSecret=mine,web.rootDomain=.example.org,extraConfig=log_requests = false"
    manifests = render(THREE, f"--set={values}")
    assert "Secret" not in {each["kind"] for each in manifests}
    for kind in ("StatefulSet", "Job"):
        (described,) = only(manifests, kind)["spec"]["template"]["spec"]["containers"]
        assert described["image"] == f"{container.NAME}:{freezing.version()}{NONROOT}"
        assert described["env"][-1]["valueFrom"]["secretKeyRef"]["name"] == "mine"
    for config in map(tomllib.loads, only(manifests, "ConfigMap")["data"].values()):
        assert (config["log_requests"], config["s3_web"]["root_domain"]) == (False, ".example.org")
    named = only(render("--set=image.repository=ghcr.io/ada/store"), "StatefulSet")
    (described,) = named["spec"]["template"]["spec"]["containers"]
    assert described["image"] == f"ghcr.io/ada/store:{freezing.version()}{NONROOT}"
    assert "size must be" in helm("template", CHART, "--set=persistence.size=100GB", status=1)
    assert "in quotes" in helm("template", CHART, "--set-json=image.tag=20261229", status=1)
    for form in ("image.pullSecrets={a}", "image.pullSecrets[0].name=a"):
        manifests = render(THREE, f"--set={form},extraConfig=null,persistence.size=1Pi")
        pod = only(manifests, "StatefulSet")["spec"]["template"]["spec"]
        assert pod["imagePullSecrets"] == [{"name": "a"}]
    for each in yaml.safe_load_all(helm("template", "3s", CHART, THREE)):
        assert each["metadata"]["name"].startswith("s3-3s-")
    for each in yaml.safe_load_all(helm("template", "n" * 53, CHART, THREE)):
        assert len(each["metadata"]["name"]) <= (52 if each["kind"] == "StatefulSet" else 63)


@pytest.mark.tier("slow")
def test_an_upgrade_keeps_the_secrets_and_the_number_of_nodes():
    first = render()
    assert only(render(), "Secret") != only(first, "Secret")
    with installed(first) as options:
        assert render(*options) == first
        assert "can't change from 1 to 3" in helm(
            "template", "s3", CHART, THREE, *options, status=1
        )


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    return built_image(NONROOT, tmp_path_factory.mktemp("oci"))


@pytest.fixture
def kubelet(image, tmp_path):
    with closing(Kubelet(image, tmp_path)) as kubelet:
        yield kubelet


def s3(box, path, *options):
    key = "{MINIO_ROOT_USER}:{MINIO_ROOT_PASSWORD}".format(**box.environment)
    signing = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", key)
    return box.curl(9000, path, *signing, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options)


def wait_for(kubelet, manifests, boxes, probe, *, passes=True):
    for box in boxes:
        until(
            lambda box=box: kubelet.passes(manifests, box, probe) == passes,
            pause=0.5,
            process=box.process,
            log=kubelet.logs,
        )


def start(kubelet, manifests):
    count = only(manifests, "StatefulSet")["spec"]["replicas"]
    boxes = [kubelet.run(manifests, "StatefulSet", ordinal) for ordinal in range(count)]
    wait_for(kubelet, manifests, boxes, "startupProbe")
    return boxes


def finish(job, status=0):
    assert job.process.wait(120) == status, job.log.read_text()
    return job.log.read_text()


@pytest.mark.tier("slow")
def test_one_node_starts_twice_and_does_not_become_part_of_three(kubelet):
    manifests = render()
    for is_first in (True, False):
        (box,) = start(kubelet, manifests)
        for probe in ("livenessProbe", "readinessProbe"):
            assert kubelet.passes(manifests, box, probe)
        if is_first:
            s3(box, "/photos", "-X", "PUT")
            s3(box, "/photos/cat", "-X", "PUT", "--data-binary", CONTENT)
        assert s3(box, "/photos/cat") == CONTENT
        assert box.execute("id", "-u") == "1000\n"
        assert box.execute("garage-lite", "setup-code")
        box.stop_cleanly()
    # A new installation finds the volume and the Secret of the old one.
    three = [each for each in render(THREE) if each["kind"] != "Secret"]
    three.append(only(manifests, "Secret"))
    start(kubelet, three)
    assert "Nothing was changed" in finish(kubelet.run(three, "Job"), status=1)


@pytest.mark.tier("slow")
def test_three_nodes_form_a_cluster_and_start_twice(kubelet):
    manifests = render(
        THREE, "--set=extraEnv[0].name=MINIO_DEFAULT_BUCKETS,extraEnv[0].value=photos"
    )
    job = kubelet.run(manifests, "Job")
    boxes = start(kubelet, manifests)
    assert "have their first layout" in finish(job)
    wait_for(kubelet, manifests, boxes, "readinessProbe")
    until(lambda: "photos" in boxes[0].execute("garage-lite", "bucket", "list"), pause=0.5)
    s3(boxes[0], "/minio", "-X", "PUT")
    s3(boxes[1], "/minio/cat", "-X", "PUT", "--data-binary", CONTENT)
    allowed = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    policy = json.dumps({"Statement": [{**allowed, "Resource": "arn:aws:s3:::minio/*"}]})
    s3(boxes[0], "/minio?policy=", "-X", "PUT", "--data-binary", policy)
    for box in boxes[1:]:
        box.stop_cleanly()
    wait_for(kubelet, manifests, boxes[:1], "readinessProbe", passes=False)
    assert kubelet.passes(manifests, boxes[0], "livenessProbe"), "it needs no quorum"
    boxes[0].stop_cleanly()

    boxes = start(kubelet, manifests)
    wait_for(kubelet, manifests, boxes, "readinessProbe")
    for box in boxes:
        assert s3(box, "/minio/cat") == CONTENT
    assert boxes[1].execute("garage-lite", "bucket", "list").count("photos") == 1
    assert "keep the layout" in finish(kubelet.run(manifests, "Job"))
    assert "layout version: 1" in boxes[2].execute("garage-lite", "layout", "show")
    for box in boxes:
        box.stop_cleanly()
