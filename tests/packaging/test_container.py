"""Runs the container images that the part `packages` has built, in the set-ups that people have."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

import registry
from builders import container, freezing, inventory
from garage_lite.cli.shell.container_user import NONROOT_TAG, NONROOT_UID
from garage_lite.updates.program import CONTAINER_DIRECTORY
from tests.clients.pages import shown
from tests.packaging.containers import (
    DEFAULT,
    NONROOT,
    Container,
    Image,
    apply_fs_group,
    archive,
    built_image,
)
from tests.packaging.local_registry import inspect, serving_registry
from tests.support.tiers import ROOT
from tests.support.waiting import until

VERSION = freezing.version()
SERVICE = yaml.safe_load(shown("../container", "yaml"))["services"]["garage-lite"]
SERVICE["environment"]["MINIO_ROOT_PASSWORD"] = "0f" * 20  # Compose takes it from the file .env.
S3_PORT, CONSOLE_PORT = (mapping.rpartition(":")[2] for mapping in SERVICE["ports"])
(MOUNT_POINT,) = (mapping.partition(":")[2] for mapping in SERVICE["volumes"])
MINIO_SERVICES = yaml.safe_load(Path(__file__).with_name("minio_services.yaml").read_text())
CONTENT = "x" * 10_000
CAP_DROP = {"capabilities": [], "read_only": True}
LOCKED_DOWN = CAP_DROP | {"no_new_privileges": True}
GARAGE_CONFIG = f"""\
metadata_dir = "/var/lib/garage/meta"
data_dir = "/var/lib/garage/data"
db_engine = "lmdb"
replication_factor = 1
rpc_bind_addr = "[::]:3901"
rpc_secret = "{"ab" * 32}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "[::]:3900"
"""


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return {tag: built_image(tag, tmp_path_factory.mktemp("oci")) for tag in (DEFAULT, NONROOT)}


@pytest.fixture
def volume(tmp_path):
    """An empty volume, as Docker makes it for /data."""
    return folder(tmp_path / "volume", container.USER_ID)


@pytest.fixture
def create(images, volume, tmp_path):
    """Provide a function that creates a container of a tag, with attributes of `Container`."""
    made = []

    def create(tag, **options):
        box = Container(images[tag], tmp_path / f"container{len(made)}")
        box.mounts, box.environment = {MOUNT_POINT: volume}, dict(SERVICE["environment"])
        for name, value in options.items():
            assert hasattr(box, name)
            setattr(box, name, value)
        made.append(box)
        return box

    yield create
    for box in made:
        box.remove()


def folder(path, owner, mode=0o755):
    path.mkdir(exist_ok=True)
    os.chown(path, owner, owner)
    path.chmod(mode)
    return path


def owners(directory):
    return {path.stat().st_uid for path in directory.rglob("*") if path.is_file()}


def s3(box, path, *options, port=S3_PORT):
    key = "{MINIO_ROOT_USER}:{MINIO_ROOT_PASSWORD}".format(**SERVICE["environment"])
    signing = ("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", key)
    return box.curl(port, path, *signing, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options)


def store(box, port=S3_PORT):
    s3(box, "/photos", "-X", "PUT", port=port)
    s3(box, "/photos/cat", "-X", "PUT", "--data-binary", CONTENT, port=port)


def first_run(box, port=S3_PORT):
    box.start()
    box.check_health()
    store(box, port)
    box.stop_cleanly()


def later_run(box, port=S3_PORT):
    box.start()
    assert "HEALTHY NODES" in box.execute("/garage", "status")
    assert s3(box, "/photos/cat", port=port) == CONTENT
    box.stop_cleanly()


def test_the_tags_differ_only_in_their_user(images):
    default, nonroot = images[DEFAULT], images[NONROOT]
    assert default.layers == nonroot.layers
    assert default.settings["User"] == "0:0"
    assert nonroot.settings == default.settings | {"User": "1000:1000"}
    assert (NONROOT_TAG, NONROOT_UID) == (VERSION + NONROOT, container.USER_ID)
    assert (default.root / MOUNT_POINT[1:]).stat().st_uid == container.USER_ID
    assert inventory.read(archive(DEFAULT)) == inventory.read(archive(NONROOT))
    for tag in images:
        digest = inventory.sha256(archive(tag))
        assert digest in inventory.path_of(archive(tag)).read_text()
        assert f"{digest}  {archive(tag).name}" in archive(tag).with_name("SHA256SUMS").read_text()


def test_it_has_certificates_and_knows_that_it_is_a_container(images):
    root = images[DEFAULT].root
    bundle = root / os.readlink(root / "usr/lib/ssl/cert.pem").lstrip("/")
    assert bundle.read_text().count("BEGIN CERTIFICATE") > 100
    assert f" {CONTAINER_DIRECTORY}/garage-lite " in (root / "usr/bin/garage-lite").read_text()


def test_its_commands_find_their_libraries_and_old_time_zones_are_known(create, images):
    box = create(NONROOT, **LOCKED_DOWN)
    box.start()
    for command in ("bash", "curl", "lego", "tini", "upnpc"):
        # With these variables, the loader lists what is missing instead of running the command.
        tracing = ("LD_TRACE_LOADED_OBJECTS=1", "LD_WARN=1", "LD_BIND_NOW=1")
        listed = box.execute("/bin/sh", "-c", f"{' '.join(tracing)} {command} 2>&1")
        assert "libc.so.6" in listed and not re.search("not found|undefined", listed), listed
    assert (images[NONROOT].root / "usr/share/zoneinfo/Asia/Calcutta").read_bytes()[:4] == b"TZif"


def test_the_manuals_service_serves_stops_and_keeps_its_data(create, volume):
    assert SERVICE["image"] == f"ghcr.io/OWNER/REPO:{VERSION}{NONROOT}"
    box = create(NONROOT, **LOCKED_DOWN)
    assert list(box.settings["Volumes"]) == [MOUNT_POINT]
    assert {f"{S3_PORT}/tcp", f"{CONSOLE_PORT}/tcp"} <= set(box.settings["ExposedPorts"])
    box.start()
    box.check_health()
    assert box.curl(S3_PORT, "/minio/health/ready") == ""
    store(box)
    assert box.execute("garage-lite", "setup-code").strip()
    assert 'name="code"' in box.curl(CONSOLE_PORT, "/", "--location")
    box.execute("garage-lite", "backup", "create", f"{MOUNT_POINT}/copy")
    assert "lego version" in box.execute("lego", "--version")
    box.stop_cleanly()
    assert owners(volume) == {container.USER_ID}

    box.command = ["server", "/data", "--console-address", ":9090"]
    box.start()
    assert s3(box, "/photos/cat") == CONTENT
    assert 'name="code"' in box.curl(9090, "/", "--location")
    box.stop_cleanly()


def test_a_pod_with_fs_group_starts_twice(create, volume):
    box = create(NONROOT, **LOCKED_DOWN)
    os.chown(volume, 0, 0)
    for is_first in (True, False):
        apply_fs_group(volume, container.USER_ID)
        box.start()
        box.curl(S3_PORT, "/minio/health/ready")
        if is_first:
            store(box)
        assert s3(box, "/photos/cat") == CONTENT
        box.stop_cleanly()


def set_up(name, tag, runs_as, *, at=MOUNT_POINT, owner=1000, mode=0o755, **options):
    return pytest.param(tag, runs_as, at, owner, mode, options, id=f"{name}{tag}")


@pytest.mark.parametrize(
    ("tag", "runs_as", "at", "owner", "mode", "options"),
    [
        set_up("defaults", NONROOT, 1000),
        set_up("cap_drop", NONROOT, 1000, **CAP_DROP),
        set_up("no-new-privileges", NONROOT, 1000, **LOCKED_DOWN),
        set_up("init", NONROOT, 1000, init=True, **CAP_DROP),
        set_up("mode-777", NONROOT, 1000, owner=0, mode=0o777),
        set_up("defaults", DEFAULT, 1000),
        set_up("another-owner", DEFAULT, 1234, owner=1234, init=True),
        set_up("export", DEFAULT, 0, at="/export", owner=0, command=["server", "/export"]),
        set_up(
            "new-host-folder",
            DEFAULT,
            0,
            at="/minio_data",
            owner=0,
            command=["minio", "server", "/minio_data"],
            **LOCKED_DOWN,
        ),
        set_up(
            "shell",
            DEFAULT,
            1000,
            entrypoint=["sh", "-c", "mkdir -p /data/first && exec minio server /data"],
        ),
    ],
)
def test_a_set_up_starts_restarts_and_stops(create, volume, tag, runs_as, at, owner, mode, options):
    box = create(tag, mounts={at: folder(volume, owner, mode)}, **options)
    first_run(box)
    later_run(box)
    assert owners(volume) == {runs_as}


def test_the_default_tag_changes_its_user_without_capabilities(create, volume):
    box = create(DEFAULT, **CAP_DROP)
    first_run(box)
    box.start()
    box.execute("garage-lite", "backup", "create", f"{MOUNT_POINT}/copy")  # it needs TMPDIR
    box.stop_cleanly()
    assert owners(volume) == {1000}


@pytest.mark.parametrize(
    "options",
    [CAP_DROP, {"capabilities": ["SETUID", "SETGID", "DAC_OVERRIDE"], "no_new_privileges": True}],
    ids=["cap_drop", "without-kill"],
)
def test_the_default_tag_says_when_its_init_cannot_stop_it(create, options):
    box = create(DEFAULT, init=True, **options)
    box.start()
    assert re.search(f"a stop will kill the node.* tag {NONROOT_TAG}", box.log.read_text())
    assert box.stop() != 0


@pytest.mark.parametrize(
    "obstacle", ["volume", "configuration", "password", "node-in-roots-folder"]
)
def test_the_default_tag_names_the_other_when_that_would_start(create, volume, tmp_path, obstacle):
    options = LOCKED_DOWN | {"mounts": {MOUNT_POINT: volume}}
    private = tmp_path / "private"
    private.write_text(GARAGE_CONFIG.replace("/var/lib/garage", MOUNT_POINT))
    os.chown(private, 1000, 1000)
    private.chmod(0o600)
    if obstacle == "configuration":
        options["mounts"]["/etc/garage.toml"] = private
    elif obstacle == "password":
        private.write_text("a-long-password")
        options["mounts"]["/secret"] = private
        options["environment"] = SERVICE["environment"] | {"MINIO_ROOT_PASSWORD_FILE": "/secret"}
    elif obstacle == "node-in-roots-folder":
        options["no_new_privileges"] = False
        folder(folder(volume, 0, 0o777) / "meta", 1000, 0o700)
    before = list(volume.rglob("*"))
    assert f"Use the image's tag {NONROOT_TAG}" in create(DEFAULT, **options).refusal()
    assert list(volume.rglob("*")) == before
    create(NONROOT, **options).start()


def test_the_other_tag_is_not_named_for_a_third_user(create, volume):
    folder(volume, 1234)
    said = create(DEFAULT, **LOCKED_DOWN).refusal()
    assert 'user: "1234:1234"' in said and NONROOT not in said


def test_the_nonroot_tag_says_why_it_cannot_write(create, volume):
    folder(volume, 0)
    said = create(NONROOT).refusal()
    assert "/data belongs to 0:0" in said and "chown -R 1000:1000" in said
    assert "fsGroup: 1000" in said and f"tag {VERSION} without" in said
    assert not list(volume.iterdir())
    said = create(NONROOT, command=["server", "/export"]).refusal()
    assert "No volume is mounted for /export" in said and "chown" not in said


def test_a_volume_moves_between_the_tags(create, volume):
    first_run(create(DEFAULT))
    later_run(create(NONROOT, **LOCKED_DOWN))
    later_run(create(DEFAULT))
    assert owners(volume) == {1000}


def test_roots_volume_moves_to_the_nonroot_tag_as_the_manual_says(create, volume):
    first_run(create(DEFAULT, mounts={MOUNT_POINT: folder(volume, 0)}))
    assert "chown -R 1000:1000" in create(NONROOT).refusal()
    (line,) = (each for each in shown("../container", "sh").splitlines() if "chown" in each)
    options, _, words = line.partition(" garage-lite ")
    assert "--user 0:0" in options and "--entrypoint chown" in options
    added = re.findall(r"--cap-add (\w+)", options)
    tool = create(NONROOT, **LOCKED_DOWN | {"capabilities": added}, user="0:0")
    tool.entrypoint, tool.command = ["chown"], shlex.split(words)
    assert tool.launch().wait() == 0, tool.log.read_text()
    later_run(create(NONROOT, **LOCKED_DOWN))


def test_roots_volume_moves_to_the_nonroot_tag_with_fs_group(create, volume):
    first_run(create(DEFAULT, mounts={MOUNT_POINT: folder(volume, 0)}))
    apply_fs_group(volume, container.USER_ID)
    later_run(create(NONROOT, **LOCKED_DOWN))


def garage_mounts(directory, config, meta, data):
    """Return the mounts of Garage's compose file, with the owners of the two folders."""
    (directory / "garage.toml").write_text(GARAGE_CONFIG)
    (directory / "garage.toml").chmod(0o644)
    return {
        config: directory / "garage.toml",
        "/var/lib/garage/meta": folder(directory / "meta", meta),
        "/var/lib/garage/data": folder(directory / "data", data),
    }


@pytest.mark.parametrize(
    ("tag", "config", "meta", "data", "runs_as", "options"),
    [
        pytest.param(DEFAULT, "/etc/garage.toml", 0, 0, 0, {}, id="compose"),
        pytest.param(DEFAULT, "/etc/garage.toml", 1000, 0, 0, {}, id="only-meta-is-the-users"),
        pytest.param(DEFAULT, "/g.toml", 1234, 1234, 1234, {"read_only": True}, id="option"),
        pytest.param(DEFAULT, "/g.toml", 0, 0, 0, CAP_DROP, id="option-cap_drop"),
        pytest.param(NONROOT, "/g.toml", 1000, 1000, 1000, LOCKED_DOWN, id="option-nonroot"),
    ],
)
def test_garages_commands_work(create, tmp_path, tag, config, meta, data, runs_as, options):
    words = ["/garage", *([] if config == "/etc/garage.toml" else ["-c", config])]
    box = create(tag, mounts=garage_mounts(tmp_path, config, meta, data), **options)
    box.command, box.environment = [*words, "server"], {}
    box.start()
    node = box.execute(*words, "node", "id", "-q")[:16]
    box.execute(*words, "layout", "assign", "-z", "home", "-c", "1G", node)
    box.execute(*words, "layout", "apply", "--version", "1")
    box.check_health()
    box.stop_cleanly()
    assert not re.search("not in a volume|WARN.*MINIO", box.log.read_text())

    box.entrypoint, box.command = box.command, []  # Kubernetes' `command` replaces the entry point
    box.start()
    assert re.search(f"{node}.* home ", box.execute("/garage", "status"))
    box.stop_cleanly()
    assert owners(tmp_path / "meta") | owners(tmp_path / "data") == {runs_as}


def test_the_nonroot_tag_names_garages_folder_that_it_cannot_write(create, tmp_path):
    mounts = garage_mounts(tmp_path, "/etc/garage.toml", 1000, 0)
    said = create(NONROOT, mounts=mounts, command=["/garage", "server"]).refusal()
    assert "/var/lib/garage/data belongs to 0:0. Run `chown -R 1000:1000`" in said


@pytest.mark.parametrize("name", MINIO_SERVICES)
def test_a_minio_service_needs_only_the_image_name(create, volume, name):
    service = MINIO_SERVICES[name]
    box = create(DEFAULT, mounts={service.get("volume", MOUNT_POINT): volume})
    box.read_only, port = not service.get("writable_tmp"), service.get("port", S3_PORT)
    if "volume" in service or service.get("root_owned"):
        os.chown(volume, 0, 0)
    if service.get("old_variables"):
        names = ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY")
        box.environment = dict(zip(names, box.environment.values(), strict=True))
    box.environment |= service.get("environment", {})
    box.entrypoint, box.command = service.get("entrypoint"), shlex.split(service.get("command", ""))

    box.start()
    for check in service["checks"]:
        box.execute(*(check if isinstance(check, list) else ("/bin/sh", "-c", check)))
    box.check_health()
    buckets, log = service.get("buckets", []), box.log.read_text
    until(lambda: re.findall("<Name>(.*?)<", s3(box, "/", port=port)) == buckets, log=log)
    s3(box, "/new", "-X", "PUT", port=port)
    for bucket in ("new", *buckets):
        s3(box, f"/{bucket}/cat", "-X", "PUT", "--data-binary", CONTENT, port=port)
    assert "|".join(re.findall("no effect on Garage Lite: (.*)", log())) == service.get(
        "ignored", ""
    )
    assert (volume / "meta/node_key").stat().st_uid == volume.stat().st_uid
    if "wait" not in str(service.get("entrypoint")):  # a shell that waits passes no signal on
        assert box.stop() == 0


def test_minios_data_is_left_alone(create, volume):
    (volume / ".minio.sys").mkdir()
    assert "garage-lite import" in create(DEFAULT, command=["minio", "server", "/data"]).refusal()
    assert [path.name for path in volume.rglob("*")] == [".minio.sys"]


def test_the_readmes_command_with_an_image_from_a_registry(images, volume, tmp_path, monkeypatch):
    readme = (ROOT / "README.md").read_text().replace("\\\n", "")
    *options, name = re.search(r"^docker run .*", readme, re.M)[0].split()
    assert name == SERVICE["image"] == f"ghcr.io/OWNER/REPO:{VERSION}{NONROOT}"
    assert {*SERVICE["ports"], f"garage-lite:{MOUNT_POINT}"} <= set(options)
    with serving_registry(tmp_path / "registry", monkeypatch, "token") as server:
        repository = f"{server.host}/ada/store"
        assert registry.push(
            archive(NONROOT).parent, VERSION, repository, registry.Login("a", "token")
        )
        name = name.replace("ghcr.io/OWNER/REPO", repository)
        settings = inspect(name, "--config", "--raw")["config"]
        layout = f"{tmp_path}/pulled:image"
        pull = ["skopeo", "copy", "--src-no-creds", f"docker://{name}", f"oci:{layout}"]
        subprocess.run(pull, check=True)
    assert settings == images[NONROOT].settings
    subprocess.run(["umoci", "raw", "unpack", "--image", layout, tmp_path / "root"], check=True)
    (tmp_path / "root/etc/hosts").write_text("127.0.0.1 localhost\n")
    box = Container(Image(tmp_path / "root", settings, []), tmp_path / "container")
    box.mounts = {MOUNT_POINT: volume}
    try:
        box.start()
        box.check_health()
        assert re.fullmatch(r"\w{4}-\w{4}", box.execute("garage-lite", "setup-code").strip())
        assert "Setup code" in box.curl(CONSOLE_PORT, "/", "-L")
        assert json.loads(box.execute("garage-lite", "json-api", "ListKeys")) == []
        box.stop_cleanly()
    finally:
        box.remove()
