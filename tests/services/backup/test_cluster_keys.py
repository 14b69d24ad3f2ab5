"""Where a restore puts the cluster keys, and what it does with a key file that exists."""

import base64

import pytest

from garage_lite.core.store.keyring.key_file import encode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.restore.destination import Destination, plan_restore
from tests.services.backup.world import CONFIG, SimHost

SAVED, PRESENT = b"s" * 32, b"p" * 32
FILES = {
    "node_key": bytes(64),
    "garage.toml": CONFIG.encode(),
    "cluster_keys": encode_key_file(ClusterKeys([SAVED])),
}
SETTINGS = {
    "kind": "appliance",
    "config_file": "/state/garage.toml",
    "paths": {"metadata_dir": "/node/meta", "data_dir": ["/node/data"]},
    "files": {name: base64.b64encode(content).decode() for name, content in FILES.items()},
}


@pytest.mark.parametrize(
    "destination",
    [Destination("/state/garage.toml.restored", "/disk"), Destination(appliance="/state")],
    ids=["wizard", "command"],
)
def test_an_appliance_gets_them_on_its_system_disk_beside_those_that_it_has(destination):
    host = SimHost()
    host.write("/state/setup.json", b"{}")
    host.write("/state/cluster_keys", encode_key_file(ClusterKeys([PRESENT])))
    files = plan_restore(host, SETTINGS, destination).files
    assert {path: content for path, content in files.items() if "cluster_keys" in path} == {
        "/state/cluster_keys": encode_key_file(ClusterKeys([SAVED, PRESENT]))
    }

    host.write("/state/cluster_keys", b"torn")
    with pytest.raises(BackupFailed, match="is damaged"):
        plan_restore(host, SETTINGS, destination)
