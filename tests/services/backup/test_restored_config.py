"""The configuration that a restore writes for a node that has none."""

import base64
import tomllib

import pytest

from garage_lite.config.joined import JOINED_NAME
from garage_lite.core.net.rpc.identity import SECRET_NAME
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.restore.destination import (
    Destination,
    _needs_new_path,
    for_new_cluster,
    plan_restore,
)
from garage_lite.services.backup.sources.settings import CONFIG_NAME
from tests.disks.machine import SystemFiles

CONFIG = "/node/garage.toml"
SECRET = "rpc_secret_file"
TOKEN = "admin.admin_token_file"
REQUIRED = 'replication_factor = 1\nrpc_bind_addr = "127.0.0.1:3901"\n'
DIRECTORIES = f'{REQUIRED}metadata_dir = "/old/meta"\ndata_dir = "/old/data"\n'


@pytest.fixture
def host(tmp_path):
    host = Host()
    host.files = SystemFiles(tmp_path)
    return host


def settings_with(text, *secrets):
    files = {SECRET_NAME: bytes(64), **dict.fromkeys(secrets, b"saved")}
    if text is not None:
        files[CONFIG_NAME] = text.encode()
    return {
        "kind": "file",
        "paths": {"metadata_dir": "/old/meta", "data_dir": ["/old/data"]},
        "files": {name: base64.b64encode(content).decode() for name, content in files.items()},
    }


def restored(host, text, *secrets, **wanted):
    plan = plan_restore(host, settings_with(text, *secrets), Destination(CONFIG, **wanted))
    table = tomllib.loads(plan.files[CONFIG].decode())
    return {name: table[name] for name in table.keys() - tomllib.loads(REQUIRED).keys()}


@pytest.mark.parametrize(
    ("table", "setting", "saved", "in_place", "if_moved"),
    [
        pytest.param({SECRET: "/s"}, SECRET, [SECRET], False, True, id="an absolute path"),
        pytest.param({SECRET: "s"}, SECRET, [SECRET], True, True, id="a relative path"),
        pytest.param({SECRET: "s"}, SECRET, [], False, False, id="not in the backup"),
        pytest.param({"rpc_secret": "s"}, SECRET, [SECRET], False, False, id="inline"),
        pytest.param({}, SECRET, [SECRET], True, True, id="from the environment"),
        pytest.param({}, SECRET, [SECRET, JOINED_NAME], False, False, id="from joining"),
        pytest.param({}, TOKEN, [TOKEN, JOINED_NAME], True, True, id="a joined node's token"),
    ],
)
def test_when_a_secret_gets_a_new_path(table, setting, saved, in_place, if_moved):
    assert _needs_new_path(table, setting, saved, node_moves=False) is in_place
    assert _needs_new_path(table, setting, saved, node_moves=True) is if_moved


def test_a_file_that_needs_no_change_keeps_its_comments(host):
    text = f'# Mine\n{DIRECTORIES}{SECRET} = "/old/secret"\ncluster_key_file = "/old/keys"\n'
    plan = plan_restore(host, settings_with(text, SECRET), Destination(CONFIG))
    assert plan.files[CONFIG] == text.encode()
    assert plan.files["/old/secret"] == b"saved"


@pytest.mark.parametrize(
    ("data_dir", "expected"),
    [
        ('"data"', "/old/data"),
        ('[{ path = "data", capacity = "1G" }]', [{"path": "/old/data", "capacity": "1G"}]),
    ],
)
def test_no_relative_path_remains(host, data_dir, expected):
    text = f'{REQUIRED}metadata_dir = "meta"\ndata_dir = {data_dir}\ncluster_key_file = "keys"\n'
    assert restored(host, text) == {"metadata_dir": "/old/meta", "data_dir": expected}


def test_a_node_that_had_no_file_gets_one(host):
    assert restored(host, None)["metadata_dir"] == "/old/meta"


def test_a_node_that_moves_uses_none_of_the_old_paths(host):
    names = (SECRET, "cluster_key_file", "metadata_snapshots_dir")
    text = DIRECTORIES + "".join(f'{name} = "/old/{name}"\n' for name in names)
    assert restored(host, text, SECRET, TOKEN, into="/new") == {
        "metadata_dir": "/new/meta",
        "data_dir": "/new/data",
        SECRET: "/new/meta/rpc_secret",
        "admin": {"admin_token_file": "/new/meta/admin.admin_token"},
    }


@pytest.mark.parametrize(
    ("is_trial", "into", "folder"),
    [(True, "/new", "/new/"), (False, "/new", "/old/"), (True, None, "/old/")],
)
def test_a_trial_beside_its_original_gets_its_own_sockets(host, is_trial, into, folder):
    text = f'{DIRECTORIES}[admin]\napi_bind_addr = "/old/admin.sock"\n'
    table = restored(host, text, is_trial=is_trial, into=into)
    assert table["admin"]["api_bind_addr"].startswith(folder)


def test_only_a_new_cluster_replaces_an_existing_secret(host):
    path = "/old/meta/rpc_secret"
    host.files.write(path, "existing")
    settings = settings_with(DIRECTORIES, SECRET)
    assert path not in plan_restore(host, settings, Destination(CONFIG)).files
    plan = plan_restore(host, for_new_cluster(host, settings), Destination(CONFIG))
    assert plan.files[path] not in (b"existing", b"saved")
