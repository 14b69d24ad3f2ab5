"""An old and a current rclone reach a new device's folder with the console's settings."""

import subprocess

import pytest

import environment
from tests.clients.programs import application
from tests.e2e.browser import PASSWORD
from tests.e2e.conftest import ConsoleNode
from tests.support.requirements import require_programs, unavailable
from tests.web.console.visitor import Visitor, new_member


@pytest.fixture(name="program", params=["Debian", "conda-forge", "PyPI"])
def rclone_program(request):
    """Since 1.72, rclone stops if a HEAD of its target's name is refused."""
    if request.param == "Debian":
        require_programs("rclone")
        return "rclone"
    if request.param == "PyPI":
        return application("rclone")
    if not environment.RCLONE.exists():
        unavailable("a current rclone is not installed; the part `applications` installs it")
    return environment.RCLONE


@pytest.fixture(name="owners")
def owners_by_place(tmp_path):
    (tmp_path / "node").mkdir()
    box = ConsoleNode(tmp_path / "node")
    with box.running():
        box.claim()
        admin, rita = Visitor(box), new_member(box, "rita")
        assert admin.log_in("", PASSWORD).status == 303
        family = {"bucketId": box.asked("CreateBucket", {"globalAlias": "family"})["id"]}
        box.asked("SetBucketVersioning", family | {"enabled": True})
        for name in ("Taxes/2026.pdf", "Kids/Rita/diary"):
            admin.ask("PUT", f"/api/objects/{family['bucketId']}/content", b"x", key=name)
        grant = {"name": "rita", "folder": "Kids/Rita/", "access": "write"}
        box.asked("AllowBucketAccount", family | grant)
        yield {"family/": admin, "family/Kids/Rita/": rita}


def test_rclone_finds_the_folder_and_copies_to_it(program, owners, tmp_path):
    (camera := tmp_path / "camera").mkdir()
    (camera / "small.jpg").write_bytes(b"photo")
    (camera / "large.mp4").write_bytes(bytes(6 << 20))
    config, name = tmp_path / "rclone.conf", "Téléphone de Zoé"

    def rclone(*words):
        line = [program, "--config", config, "--retries", "1", *words]
        done = subprocess.run(line, capture_output=True, text=True, env={"PATH": "/usr/bin"})
        assert done.returncode == 0 and "ERROR" not in done.stderr, done.stderr
        return done.stdout.splitlines()

    for place, owner in owners.items():
        key, path = owner.ask("POST", "/api/devices", {"name": name}), place + name
        shown = owner.ask(
            "GET", "/api/endpoints/applications", key=key["accessKeyId"], path=f"{path}/"
        )
        config.write_text(next(e["text"] for e in shown["snippets"] if e["name"] == "rclone"))
        rclone("copy", camera, f"garage:{path}")
        rclone("check", "--download", camera, f"garage:{path}")
        # A folder picker, such as Round Sync's, lists one level after the other.
        for depth, folder in enumerate(folders := path.split("/")):
            assert rclone("lsf", "garage:" + "/".join(folders[:depth])) == [f"{folder}/"]
        # An app that embeds rclone sets only what its form asks for.
        endpoint = f"provider = Other\nendpoint = {owner.node.endpoint}\nregion = garage"
        login = (
            f"access_key_id = {key['accessKeyId']}\nsecret_access_key = {key['secretAccessKey']}"
        )
        config.write_text(f"[garage]\ntype = s3\n{endpoint}\n{login}\n")
        rclone("copy", "--s3-upload-cutoff", "5M", camera, f"garage:{path}/parts")
        rclone("check", "--download", camera, f"garage:{path}/parts")
        assert rclone("lsf", f"garage:{path}") == ["large.mp4", "parts/", "small.jpg"]
