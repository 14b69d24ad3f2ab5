"""A placeholder that no shell replaced never becomes a secret, and the owner is told."""

import contextlib
import json
import os
import subprocess
from urllib.request import urlopen

import pytest

from garage_lite.config import GlobalFlags, embedded_table, from_table
from garage_lite.core.text.placeholders import is_placeholder
from tests.release.archives import RELEASES, version_of
from tests.release.nodes import program
from tests.release.released_code import extract_release
from tests.support import process, volume_process
from tests.support.process import ADMIN_TOKEN, PROGRAM, Key, NodeProcess
from tests.support.volume_process import VolumeProcess
from tests.support.waiting import until

FROM_A_GUIDE = "$(openssl rand -base64 32)"


@pytest.mark.tier("standard")
@pytest.mark.parametrize(
    "text",
    [
        *(FROM_A_GUIDE, f'"{FROM_A_GUIDE}"', f"\ufeff{FROM_A_GUIDE}\r\n", "`openssl rand -hex 32`"),
        *("${TOKEN}", "${TOKEN:-change me}", "$APP_SECRET", "$S3_KEY", "$password", "$(TOKEN)"),
        *("{{ admin_token }}", "<your token>", "$${TOKEN}", "%TOKEN%", f"{FROM_A_GUIDE} # random"),
    ],
)
def test_placeholders(text):
    assert is_placeholder(text)


@pytest.mark.tier("standard")
@pytest.mark.parametrize(
    "text",
    [
        *("", "$ecretPassword", "$up3rs3cr3t", "pa$$word", "x9$(k2)Lq", "$2y$10$abcdefghijkl"),
        *("`aGVsbG8gd29ybGQ=`", "<k8#Lp2!>", "${PREFIX}-4f9c2a7e51b0d6c3", "ab" * 32),
    ],
)
def test_secrets(text):
    assert not is_placeholder(text)


@pytest.mark.tier("standard")
@pytest.mark.parametrize("token", ["admin", "metrics"])
def test_the_warning_names_what_overrides_a_good_token(tmp_path, token):
    table, file = embedded_table(str(tmp_path)), tmp_path / "token"
    table["admin"][f"{token}_token"] = ADMIN_TOKEN
    file.touch(0o600)
    file.write_text(FROM_A_GUIDE)
    variable = f"GARAGE_{token.upper()}_TOKEN"
    for environment, place in (
        ({variable: FROM_A_GUIDE}, f"{variable} (--{token}-token)"),
        ({f"{variable}_FILE": str(file)}, str(file)),
    ):
        config = from_table(table, None, GlobalFlags().with_environment(environment))
        assert config.placeholder_settings == (place,)
        assert config.warnings[-1].startswith(f"{place} is ignored: its value is a placeholder")


def status(node, path, token):
    headers = [f"Authorization: Bearer {token}"] if token else []
    curl = ["curl", "-so/dev/null", "-w%{http_code}", *(f"-H{each}" for each in headers)]
    return int(subprocess.check_output([*curl, f"http://127.0.0.1:{node.admin_port}{path}"]))


def run(node, *words, **variables):
    command = [*node._command(), *map(str, words)]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)


def subjects(node, kind):
    found = json.loads(run(node, "troubles", "--json").stdout)["troubles"]["troubles"]
    return sorted(each["detail"]["subject"] for each in found if each["kind"] == kind)


def test_a_token_opens_nothing_and_a_backup_of_its_node_restores(tmp_path):
    node, file = NodeProcess(tmp_path), tmp_path / "token"
    with node.running():
        pass
    file.touch(0o600)
    file.write_text("${METRICS_TOKEN}\n")
    usual = node.config.read_text()
    assert usual.rstrip().endswith(f'admin_token = "{ADMIN_TOKEN}"')
    node.config.write_text(
        usual.replace(ADMIN_TOKEN, FROM_A_GUIDE) + f'metrics_token_file = "{file}"\n'
    )
    with node.running(lay_out=False):
        assert status(node, "/v2/ListBuckets", FROM_A_GUIDE) == 403
        for token in (FROM_A_GUIDE, "${METRICS_TOKEN}", ""):
            assert status(node, "/metrics", token) == 403
        assert "admin_token is ignored: its value is a placeholder" in node.log.read_text()
        assert subjects(node, "placeholder_setting") == [str(file), "admin_token"]
        troubles = run(node, "troubles")
        assert troubles.returncode == 1 and "ignores admin_token" in troubles.stdout
        assert "openssl rand -hex 32" in troubles.stdout
        node.cli("backup", "create", str(tmp_path / "backup"))
    restored = tmp_path / "restored"
    restore = ["-c", restored / "garage.toml", "backup", "restore", tmp_path / "backup"]
    subprocess.run([*PROGRAM, *restore, "--into", restored], check=True)
    copy = NodeProcess(tmp_path)
    copy.config, copy.s3_port, copy.admin_port = restore[1], node.s3_port, node.admin_port
    with copy.running(lay_out=False):
        assert status(copy, "/metrics", "") == 403
    node.config.write_text(usual)
    with node.running(lay_out=False):
        assert status(node, "/v2/ListBuckets", ADMIN_TOKEN) == 200
        assert subjects(node, "placeholder_setting") == []


def test_no_first_key_is_made_of_a_placeholder(tmp_path):
    node = VolumeProcess(tmp_path)
    for node.root_key in (Key("admin", "${MINIO_ROOT_PASSWORD}"), Key("$USER", "$PASS")):
        with node.running(lay_out=False), node.s3_client(node.root_key, "us-east-1") as client:
            assert client.call("PUT", "photos").status == 403
            assert subjects(node, "placeholder_setting") == ["MINIO_ROOT_PASSWORD"]
    node.root_key = Key("admin", "a secret that the owner chose")
    with node.running(lay_out=False), node.s3_client(node.root_key, "us-east-1") as client:
        assert client.call("PUT", "photos").status == 200
        assert subjects(node, "placeholder_setting") == []


def test_no_default_key_is_made_of_a_placeholder(tmp_path):
    node = NodeProcess(tmp_path)
    variables = {"GARAGE_DEFAULT_ACCESS_KEY": "app", "GARAGE_DEFAULT_SECRET_KEY": FROM_A_GUIDE}
    command = [*node._command(), "server", "--single-node", "--default-access-key"]
    command.append("--default-bucket")
    variables["GARAGE_DEFAULT_BUCKET"] = "photos"
    with node, node.log.open("w") as log:
        node.process = subprocess.Popen(command, env=os.environ | variables, stderr=log)
        until(lambda: "is ready" in node.log_tail(), process=node.process, log=node.log_tail)
        assert node.asked("ListKeys") == node.asked("ListBuckets") == []
        assert subjects(node, "placeholder_setting") == ["GARAGE_DEFAULT_SECRET_KEY"]


def test_an_imported_key_and_a_new_passphrase_are_refused(tmp_path):
    backup = tmp_path / "backup"
    with NodeProcess(tmp_path).running() as node:
        for secret in ("$APP_SECRET", "$NAME"):
            refused = run(node, "key", "import", "--yes", "app", secret)
            assert refused.returncode == 1 and "placeholder" in refused.stderr
        assert node.asked("ListKeys") == []
        create = ("backup", "create", backup, "--encrypt")
        refused = run(node, *create, GARAGE_BACKUP_PASSPHRASE="$(cat /etc/backup.key)")
        assert refused.returncode == 1 and "placeholder" in refused.stderr
        good = {"GARAGE_BACKUP_PASSPHRASE": "seven green lanterns at the gate"}
        assert run(node, *create, **good).returncode == 0
        change = ("backup", "passphrase", backup)
        for is_scheduled in (False, True):
            if is_scheduled:
                assert not run(node, "backup", "schedule", backup, "--every=1d", **good).returncode
            refused = run(node, *change, GARAGE_BACKUP_NEW_PASSPHRASE="${NEW}", **good)
            assert refused.returncode == 1 and "placeholder" in refused.stderr
            assert run(node, "backup", "verify", backup, **good).returncode == 0


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ('secret = "$APP_SECRET"', "users.app: the secret is a placeholder"),
        ('secret_env = "UNEXPANDED"', "users.app: the secret is a placeholder"),
        ('secret = "$NAME"', "users.app: The secret key is a placeholder"),
    ],
)
def test_provisioning_creates_nothing_with_a_placeholder(tmp_path, line, message):
    file = tmp_path / "users.toml"
    file.write_text(f"[buckets.photos]\n[users.app]\n{line}\n")
    with NodeProcess(tmp_path).running() as node:
        pass
    done = run(node, "server", GARAGE_LITE_PROVISION_FILE=str(file), UNEXPANDED=FROM_A_GUIDE)
    assert done.returncode == 1 and message in done.stderr
    with node.running(lay_out=False):
        assert node.asked("ListKeys") == node.asked("ListBuckets") == []


@contextlib.contextmanager
def running_0_5_0(node, tmp_path, **options):
    (release,) = (each for each in RELEASES if version_of(each) == "0.5.0")
    with pytest.MonkeyPatch.context() as released:
        command = program(extract_release(release, tmp_path / "old"))
        released.setattr(process, "PROGRAM", command)
        released.setattr(volume_process, "PROGRAM", command)
        with node.running(**options):
            assert "0.5.0" in node.cli("--version")
            yield


def require_private(node):
    url = f"http://127.0.0.1:{node.admin_port}"
    for path in ("/status", "/metrics", "/health"):
        with urlopen(url + path) as page:
            assert b"placeholder" not in page.read()


def test_a_provisioned_key_of_an_older_release_works_until_the_owner_ends_it(tmp_path, monkeypatch):
    file, key = tmp_path / "users.toml", Key("app", "$APP_SECRET")
    user = f'[users.app]\nsecret = "{key.secret_key}"\npolicies = ["readwrite"]\n'
    file.write_text(user)
    monkeypatch.setenv("GARAGE_LITE_PROVISION_FILE", str(file))
    node = NodeProcess(tmp_path)
    with running_0_5_0(node, tmp_path):
        until(lambda: "file is applied" in node.log.read_text(), log=node.log_tail)
    with node.running(lay_out=False), node.s3_client(key) as client:
        assert client.call("PUT", "photos").status == 200
        assert subjects(node, "placeholder_key") == ["app"]
        require_private(node)
    file.write_text(f"{user}disabled = true")
    with node.running(lay_out=False):
        assert subjects(node, "placeholder_key") == []
        node.cli("key", "delete", "--yes", "app")
    with node.running(lay_out=False):
        assert node.asked("ListKeys") == []


def test_a_first_key_of_an_older_release_is_replaced_step_by_step(tmp_path):
    node, old = VolumeProcess(tmp_path), Key("first", FROM_A_GUIDE)
    node.root_key = old
    with running_0_5_0(node, tmp_path, lay_out=False), node.s3_client(old, "us-east-1") as client:
        assert client.call("PUT", "photos").status == 200
    for node.root_key, answer, reported in (
        (old, 200, ["first"]),
        (Key("first", "a secret that the owner chose"), 200, ["first"]),
        (Key("second", "a secret that the owner chose"), 403, []),
    ):
        with node.running(lay_out=False), node.s3_client(old, "us-east-1") as client:
            assert client.call("GET", "photos").status == answer
            assert subjects(node, "placeholder_key") == reported
            require_private(node)
    assert "Change MINIO_ROOT_USER as well" in node.log.read_text()


def test_a_backup_of_an_older_release_goes_on_and_is_reported(tmp_path):
    node, backup = NodeProcess(tmp_path), tmp_path / "backup"
    old = {"GARAGE_BACKUP_PASSPHRASE": FROM_A_GUIDE}
    with running_0_5_0(node, tmp_path):
        assert not run(node, "backup", "schedule", backup, "--encrypt", **old).returncode
        node.cli("backup", "run")
    with node.running(lay_out=False):
        node.cli("backup", "run")
        assert subjects(node, "placeholder_passphrase") == [str(backup)]
        require_private(node)
        verified = run(node, "backup", "verify", backup, **old)
        assert verified.returncode == 0 and "is a placeholder" in verified.stderr
        new = {"GARAGE_BACKUP_NEW_PASSPHRASE": "seven green lanterns at the gate"}
        assert not run(node, "backup", "passphrase", backup, **new).returncode
        assert subjects(node, "placeholder_passphrase") == []
