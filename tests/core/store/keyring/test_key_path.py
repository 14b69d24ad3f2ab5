"""Where the configuration puts the cluster key file."""

import pytest

from garage_lite.config.key_path import APPLIANCE_MARK, cluster_key_file
from garage_lite.console_files import SETUP_NAME
from garage_lite.core.errors import ConfigError


@pytest.mark.parametrize("name", ["garage.toml", "garage.toml.draft"])
def test_only_an_appliance_keeps_it_beside_its_configuration(tmp_path, name):
    assert APPLIANCE_MARK == SETUP_NAME
    assert cluster_key_file(None, "/disk/meta", f"{tmp_path}/{name}") is None
    (tmp_path / SETUP_NAME).touch()
    assert cluster_key_file(None, "/disk/meta", f"{tmp_path}/{name}") == f"{tmp_path}/cluster_keys"


def test_another_name_of_the_default_file_is_the_default(tmp_path):
    (tmp_path / "meta").mkdir()
    (tmp_path / "link").symlink_to("meta")
    assert cluster_key_file(f"{tmp_path}/link/cluster_keys", f"{tmp_path}/meta", "c") is None


def test_a_directory_is_refused(tmp_path):
    with pytest.raises(ConfigError, match="must name a file"):
        cluster_key_file(str(tmp_path), "/disk/meta", "c")
