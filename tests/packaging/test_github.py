"""Publishing by the workflows' own steps, on a local server in the place of GitHub."""

import contextlib
import hashlib
import io
import itertools
import json
import lzma
import os
import re
import shutil
import subprocess
import sys
import time
from unittest import mock
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
import yaml

import build
import github
import github_releases
import publishing
from builders import container
from builders.architectures import ARCHITECTURES
from tests.packaging.github_server import REPOSITORY, TOKEN, serving_github
from tests.packaging.local_registry import inspect, serving_registry
from tests.packaging.stand_ins import Publishing
from tests.support import tiers
from tests.support.waiting import until
from tests.updates.programs import KEY, QUICK, Box, make_program
from tests.updates.releases import serving_releases

LIST, DAY = "garage-lite.update", 86400
MAINTAINER = "Zoë O'Example <release@example.org>"
GH = """gh() { case "$1 $4" in
    "secret --env") cat > "secrets.$3" ;;
    "variable --body") echo "$5" > "vars.$3" ;;
    "variable ") cat > "vars.$3" ;;
esac; }"""
"""Stores each value in a file, under the name that a workflow uses for it."""


def workflow(name):
    return yaml.safe_load((tiers.ROOT / f".github/workflows/{name}.yml").read_text())


def command(*words, **variables):
    os.umask(umask := os.umask(0o022))
    with (
        mock.patch.dict(os.environ, variables),
        mock.patch.object(sys, "argv", ["github.py", *map(str, words)]),
        contextlib.redirect_stdout(io.StringIO()) as output,
    ):
        try:
            github.main()
        finally:
            os.umask(umask)
    return output.getvalue()


def download(url):
    try:
        with urlopen(url) as response:
            return response.read()
    except HTTPError as error:
        with error:
            assert error.code == 404
        return None


class Owner:
    """Has run the set-up command, and pasted what it printed into a shell."""

    def __init__(self, server, directory, monkeypatch):
        self.server, self.tree = server, Publishing(directory, monkeypatch)
        self.registry = "127.0.0.1:1"  # Only a release with container images connects to it.
        self.keys, self.ref = directory / "my keys", "refs/heads/main"
        self.printed = command("setup", self.keys, "--maintainer", MAINTAINER)
        (stored := directory / "stored").mkdir()
        script = "\n".join([GH, *re.findall(r"(?m)^gh .*", self.printed)])
        subprocess.run(["bash", "-ec", script], cwd=stored, check=True)
        self.stored = {file.name: file.read_text() for file in stored.iterdir()}
        self.stored["github.token"] = TOKEN
        jobs = [*workflow("ci")["jobs"].values(), *workflow("nightly")["jobs"].values()]
        steps = [step for job in jobs for step in job.get("steps", ())]
        self.steps = {s["run"].split()[-1]: s for s in steps if "github.py" in s.get("run", "")}

    def run(self, verb):
        """Run a step with only the variables that its workflow gives it."""
        step, hosts = self.steps[verb], self.server.hosts
        variables = {n: self.stored.get(v.strip("${ }"), "") for n, v in step["env"].items()}
        variables |= {"GITHUB_REPOSITORY": REPOSITORY, "GITHUB_REF": self.ref}
        variables |= {"GITHUB_SERVER_URL": hosts["pages"]}
        if "in-debian" in step["run"]:
            assert {*variables} < {*re.findall(r"\w+", (tiers.ROOT / ".ci/in-debian").read_text())}
        return command(verb, **variables, GITHUB_API_URL=hosts["api"], REGISTRY=self.registry)

    def tag(self, version, verbs=("build", "sign", "upload")):
        self.tree.version, self.ref = version, f"refs/tags/v{version}"
        for verb in verbs:
            self.run(verb)

    def listed(self):
        return json.loads(download(self.server.url + LIST).splitlines()[-1])

    def versions(self):
        return [each["version"] for each in self.listed()["history"]]

    def require_whole(self):
        for line in download(self.server.url + "SHA256SUMS").decode().splitlines():
            digest, name = line.split()
            assert hashlib.sha256(download(self.server.url + name)).hexdigest() == digest


@pytest.fixture
def owner(tmp_path, monkeypatch):
    monkeypatch.setattr(build, "DIST", tmp_path / "dist")
    monkeypatch.setattr(github_releases, "RETRY_SECONDS", (0, 0))
    with serving_github() as server:
        yield Owner(server, tmp_path, monkeypatch)


@pytest.mark.tier("standard")
def test_the_workflows_run_every_part_and_keep_secrets_from_the_build():
    parts = workflow("tests")["jobs"]["part"]["strategy"]["matrix"]["part"]
    assert ",".join(parts).split(",") == list(tiers.LONG_PARTS)
    jobs, triggers = workflow("ci")["jobs"], workflow("ci")[True]  # YAML reads "on" as true.
    assert "schedule" not in triggers and jobs["publish"]["needs"] == ["test", "build"]
    assert [name for name, job in jobs.items() if "secrets" in str(job)] == ["publish"]


@pytest.mark.tier("standard")
@pytest.mark.parametrize("name", ["ci", "nightly", "tests"])
def test_every_step_has_the_python_of_the_project(name):
    for job in workflow(name)["jobs"].values():
        actions = {}
        for step in job.get("steps", ()):
            actions[step.get("uses", "").partition("@")[0]] = step.get("with")
            if "in-debian" in step.get("run", ""):
                assert "mamba-org/setup-micromamba" in actions, step
            elif "python3" in step.get("run", ""):
                assert actions["actions/setup-python"] == {"python-version-file": ".python-version"}


@pytest.mark.tier("standard")
def test_the_owner_can_publish_a_tag_with_only_the_standard_tests():
    (name,) = re.findall(r"--field (\w+)=true", (tiers.ROOT / "docs/releasing.md").read_text())
    ci, tests = workflow("ci"), workflow("tests")["jobs"]
    assert ci[True]["workflow_dispatch"]["inputs"][name]["type"] == "boolean"
    assert f"inputs.{name}" in ci["jobs"]["test"]["with"][name]
    assert [job for job in tests if f"!inputs.{name}" not in tests[job].get("if", "")] == [
        "standard"
    ]
    assert tests["standard"]["steps"][-1]["run"].endswith("bootstrap.py test")
    assert "event_name" not in str([ci["jobs"]["build"], ci["jobs"]["publish"]])


def test_one_tag_gives_an_image_that_anyone_can_pull(owner, tmp_path, monkeypatch):
    def with_images(*given):
        contents = [{"/version": owner.tree.version.encode()}]
        return programs(*given) + [
            path
            for arch in ARCHITECTURES.values()
            for path in container.write_images(contents, arch, tmp_path, level=1)
        ]

    def versions():
        shown = [inspect(f"{image}:{tag}") for tag in ("latest", "latest-nonroot")]
        return {each and each["Labels"]["org.opencontainers.image.version"] for each in shown}

    assert workflow("ci")["jobs"]["publish"]["permissions"]["packages"] == "write"
    programs = publishing.build_products
    monkeypatch.setattr(publishing, "build_products", with_images)
    with serving_registry(tmp_path / "registry", monkeypatch, TOKEN) as registry:
        owner.registry, image = registry.host, f"{registry.host}/{REPOSITORY}"
        registry.is_public = False
        with pytest.raises(SystemExit, match="make it public"):
            owner.tag("1.0")
        assert not owner.server.releases
        registry.is_public = True
        owner.run("upload")
        assert f"docker pull {image}:1.0-nonroot" in owner.server.latest()["body"]
        for tag, user in (("1.0", "0:0"), ("1.0-nonroot", "1000:1000")):
            listed = inspect(f"{image}:{tag}", "--raw")["manifests"]
            assert [each["platform"] for each in listed] == [
                {"architecture": "amd64", "os": "linux"},
                {"architecture": "arm64", "os": "linux"},
                {"architecture": "arm", "os": "linux", "variant": "v7"},
            ]
            for each in listed:
                assert each["mediaType"] == "application/vnd.docker.distribution.manifest.v2+json"
                settings = inspect(f"{image}@{each['digest']}", "--config", "--raw")
                assert settings["architecture"] == each["platform"]["architecture"]
                assert settings["config"]["User"] == user and settings["config"]["Healthcheck"]

        old = shutil.copytree(build.DIST / "release", tmp_path / "old")
        registry.token = "another token"
        with pytest.raises(SystemExit, match="skopeo copy"):
            owner.tag("2.0")
        assert owner.versions() == ["1.0"] and versions() == {"1.0"}
        registry.token = TOKEN
        owner.run("upload")
        assert versions() == {"2.0"}
        shutil.rmtree(build.DIST / "release")
        old.rename(build.DIST / "release")
        with pytest.raises(SystemExit, match="already published"):
            owner.run("upload")
        assert versions() == {"2.0"}


def test_the_set_up_never_replaces_or_shows_a_key(owner, tmp_path):
    offline = (owner.keys / "second.key").rename(tmp_path / "safe").read_text()
    before = {file.name: file.read_text() for file in owner.keys.iterdir()}
    assert command("setup", owner.keys, "--maintainer", MAINTAINER) == owner.printed
    assert {file.name: file.read_text() for file in owner.keys.iterdir()} == before
    assert offline not in owner.stored.values()
    public = owner.printed + "".join(v for n, v in owner.stored.items() if n.startswith("vars."))
    assert before["release.key"].strip()[-64:] not in public and "PRIVATE" not in public
    assert not any((owner.keys / n).stat().st_mode & 0o077 for n in ("", "gpg.key", "release.key"))
    for folder, cause in ((tmp_path, "other files"), (tiers.ROOT / "keys", "outside the checkout")):
        with pytest.raises(SystemExit, match=cause):
            command("setup", folder, "--maintainer", MAINTAINER)


def test_one_tag_gives_downloads_that_work(owner, tmp_path, monkeypatch):
    image, programs = tmp_path / "garage-lite-1.0-arm64.img.xz", publishing.build_products
    image.write_bytes(lzma.compress(b"a card"))
    monkeypatch.setattr(publishing, "build_products", lambda *given: [*programs(*given), image])
    # A browser sends the lines of a pasted value with carriage returns.
    owner.stored = {name: text.replace("\n", "\r\n") for name, text in owner.stored.items()}
    assert "No release" in owner.run("renew")
    owner.tag("1.0")
    owner.run("renew")
    owner.require_whole()

    notes = owner.server.latest()["body"]
    links = re.findall(r'href="([^"]+)"', notes)
    for link in links:
        (tmp_path / link.rpartition("/")[2]).write_bytes(download(link))
    assert (tmp_path / "selftest.py").exists() and any(each.endswith(".deb") for each in links)
    verify = (
        "gpg --homedir . --dearmor < garage-lite.asc > k && gpgv --keyring ./k SHA256SUMS{.asc,}"
    )
    subprocess.run(["bash", "-c", verify], cwd=tmp_path, check=True)
    assert "<li>News of <strong>1.0</strong></li>" in notes and "docker pull" not in notes
    assert (tmp_path / "CHANGELOG.md").read_bytes() == (tiers.ROOT / "CHANGELOG.md").read_bytes()
    assert f"<code>{owner.server.url}imager.json</code>" in notes
    (entry,) = json.loads(download(owner.server.url + "imager.json"))["os_list"]
    assert lzma.decompress(download(entry["url"])) == b"a card"
    assert b"<svg" in download(entry["icon"])


@pytest.mark.timeout(600)
def test_a_box_outlasts_a_stopped_schedule_and_takes_each_step(owner, tmp_path):
    def write_program(file, settings):
        built_in = [
            (bytes(KEY.verify_key).hex(), settings.update_key),
            ('SECOND_KEY: Final = ""', f'SECOND_KEY: Final = "{settings.second_key}"'),
            ('URL: Final = ""', f'URL: Final = "{settings.url}"'),
        ]
        make_program(file, owner.tree.version, {**QUICK, "updates/key.py": built_in})
        if owner.tree.version == "90.1":
            node.install(file)

    (tmp_path / "node").mkdir()
    node, owner.tree.write_program = Box(tmp_path / "node"), write_program
    with mock.patch.object(time, "time", return_value=time.time() - 181 * DAY):
        owner.tag("90.1")
    node.start()
    try:
        node.lay_out()
        node.cli("auto-update", "set", "notify")
        with pytest.raises(AssertionError, match="list of releases expired"):
            node.cli("auto-update", "check")
        assert "update_failed" in node.cli("json-api", "ListClusterTroubles")
        node.create_key("kept")
        owner.run("renew")
        node.cli("auto-update", "check")
        assert "update_failed" not in node.cli("json-api", "ListClusterTroubles")

        owner.tag("90.2")
        owner.tree.follows("90.2")
        owner.tag("90.3")
        assert "Earlier versions" in owner.server.latest()["body"]
        for count, version in enumerate(("90.2", "90.3"), 1):
            node.cli("auto-update", "install")
            until(lambda n=count: node.log.read_text().count("has replaced") == n, 200)
            assert node.running_version() == version
        assert "kept" in node.cli("key", "list")
    finally:
        node.kill()


def outages(owner, verb):
    """Run a step with an outage from its first change on, then from its second, and so on."""
    for number in itertools.count(1):
        owner.server.changes, owner.server.failing = 0, range(number, 1000)
        try:
            owner.run(verb)
        except SystemExit as failure:
            assert "502" in str(failure)
        else:
            assert number > 3
            return
        finally:
            owner.server.failing = ()
        yield


@pytest.mark.parametrize("loses_answers", [False, True])
def test_boxes_never_see_half_a_release(owner, loses_answers):
    server, server.loses_answers = owner.server, loses_answers
    owner.tag("1")
    owner.tag("2", ("build", "sign"))
    for _ in outages(owner, "upload"):
        owner.require_whole()
        if owner.versions() == ["1"]:
            owner.run("upload")
        owner.require_whole()
        assert owner.versions() == ["1", "2"] and len(server.releases) == 2
        del server.releases[server.latest()["id"]]
    server.changes, server.failing = 0, (3,)
    owner.tag("3")
    owner.require_whole()


@pytest.mark.parametrize("loses_answers", [False, True])
@pytest.mark.parametrize("then", ["renew", "tag"])
def test_the_next_run_finishes_an_interrupted_renewal(owner, loses_answers, then):
    owner.server.loses_answers, versions = loses_answers, ["1"]
    owner.tag("1")
    before = owner.listed()
    for _ in outages(owner, "renew"):
        if then == "tag":
            versions.append(str(len(versions) + 1))
            owner.tag(versions[-1])
        else:
            owner.run("renew")
        owner.require_whole()
        after = owner.listed()
        assert owner.versions() == versions and after["signed"] > before["signed"]
        assert abs(after["expires"] - time.time() - 180 * DAY) < 600
        before = after


@pytest.mark.parametrize("loses_answers", [False, True])
def test_one_failed_request_does_not_end_a_renewal(owner, loses_answers):
    owner.tag("1")
    for number in (1, 2, 3):
        before, owner.server.loses_answers = owner.listed()["signed"], loses_answers
        owner.server.changes, owner.server.failing = 0, (number,)
        owner.run("renew")
        assert owner.listed()["signed"] > before


def test_the_only_release_is_withdrawn(owner):
    owner.tag("1")
    owner.server.latest()["prerelease"] = True
    with pytest.raises(SystemExit, match="every release is withdrawn"):
        owner.run("renew")
    owner.tag("2")
    assert owner.versions() == ["1", "2"]


def test_the_offline_secret_is_never_built_in(owner, capsys):
    secret = owner.stored["vars.SECOND_KEY"] = (owner.keys / "second.key").read_text()
    with pytest.raises(SystemExit):
        owner.tag("1")
    said = capsys.readouterr().err
    assert "is the secret key" in said and secret.strip()[-64:] not in said
    assert not build.DIST.exists()


def test_releases_that_the_owner_makes_or_withdraws_on_the_site(owner):
    owner.tag("1.9")
    for number in range(101):
        owner.server.create(tag_name=f"notes-{number}")
    with pytest.raises(SystemExit, match=r"Mark v1\.9 as the latest"):
        owner.run("renew")
    owner.server.create(tag_name="v1.10", name="Spring", body="What is new")
    owner.tag("1.10")
    latest, signed = owner.server.latest(), owner.listed()["signed"]
    assert latest["name"] == "Spring" and latest["body"].startswith("What is new\n\n<p>")
    assert owner.versions() == ["1.9", "1.10"]
    owner.tag("2")
    owner.server.latest()["prerelease"] = True
    owner.run("renew")
    assert owner.versions() == ["1.9", "1.10"] and owner.listed()["signed"] > signed
    for version in ("1.9", "1.11", "2"):
        with pytest.raises(SystemExit, match="v2 is already published"):
            owner.tag(version)
    with pytest.raises(SystemExit, match="v2 is already published"):
        owner.run("upload")


def test_a_mistake_is_named_and_publishes_nothing(owner):
    def refused(verb, cause, **stored):
        changes = {name.replace("_", ".", 1): value for name, value in stored.items()}
        with mock.patch.dict(owner.stored, changes), pytest.raises(SystemExit, match=cause):
            owner.run(verb)
        assert owner.server.changes == 0

    owner.tag("1")
    owner.tag("2", ("build", "sign"))
    owner.server.changes = 0
    refused("build", "MAINTAINER is not set", vars_MAINTAINER="")
    refused("build", "SECOND_KEY is not set", vars_SECOND_KEY="")
    refused("sign", "no secret key", secrets_GPG_KEY=owner.stored["vars.GPG_PUBLIC_KEY"])
    refused("sign", "neither of the keys", secrets_UPDATE_KEY="ab" * 32)
    refused("renew", "not the keys of the published list", secrets_UPDATE_KEY="ab" * 32)
    refused("renew", "not the keys of the published list", vars_SECOND_KEY="ab" * 32)
    refused("upload", "Bad credentials", github_token="expired")
    with mock.patch.object(owner.server, "is_private", True):
        refused("upload", "is private")
    next(build.DIST.glob("release/*.deb")).write_text("damaged")
    refused("upload", "sha256sum")
    owner.ref = "refs/tags/v3"
    refused("build", "tag it as v2")
    owner.tag("3rc1", ())
    refused("build", "pre-release")
    owner.server.contents[owner.server.assets_of(owner.server.latest())[LIST]["id"]] = b"damaged"
    owner.tree.version = "2"
    refused("sign", "can't be used")
    refused("renew", "can't be used")


def test_an_immutable_release_is_reported_at_once(owner):
    owner.server.is_immutable = True
    owner.tag("1", ("build", "sign"))
    for verb in ("upload", "renew"):
        with pytest.raises(SystemExit, match="Turn off release immutability"):
            owner.run(verb)
    owner.server.is_immutable = False
    owner.tag("2")
    assert "Version 2 is valid" in owner.run("renew")


def test_a_change_of_keys_is_signed_at_home(owner, tmp_path):
    owner.tag("1")
    copy, new = shutil.copytree(build.DIST / "release", tmp_path / "copy"), owner.tree.key("new")
    owner.stored["secrets.UPDATE_KEY"] = new.read_text()
    owner.stored["vars.UPDATE_PUBLIC_KEY"] = new.with_suffix(".key.pub").read_text()
    with pytest.raises(SystemExit, match="your own copy"):
        owner.tag("2")
    with mock.patch.dict(os.environ), github._temporary_keyring():
        subprocess.run(["gpg", "--import", owner.keys / "gpg.key"], check=True)
        options = (f"--key={new}", f"--offline-key={owner.keys}/second.key", f"--previous={copy}")
        owner.tree.run("sign-release", build.DIST / "unsigned", *options)
    owner.tag("2", ("upload", "renew"))
    owner.tag("3")
    assert owner.versions() == ["1", "2", "3"] and len(owner.listed()["key_changes"]) == 1


def test_the_workflow_still_signs_for_ones_own_server(owner):
    folder = build.DIST / "release"
    with serving_releases() as own:
        owner.stored |= {"vars.RELEASE_URL": own.url, "vars.FIRST_RELEASE": "1"}
        owner.tag("1", ("build", "sign"))
        with pytest.raises(SystemExit, match="404"):
            owner.tag("2", ("build", "sign"))
        own.files[LIST] = (folder / LIST).read_bytes()
        owner.run("sign")
    assert (folder / "apt/dists/stable/InRelease").exists()
    with pytest.raises(SystemExit, match="another server"):
        owner.run("upload")
    assert not owner.server.releases
