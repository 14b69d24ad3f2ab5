"""Tests dynamic DNS in a real node, through its commands and its Admin API."""

import json

import pytest

from tests.services.dynamic_dns.provider import SECRET, SEEN, running_provider
from tests.support.process import NodeProcess
from tests.support.waiting import until
from tests.web.admin.checked_calls import CHECKER, of


def test_a_name_reaches_invitations_survives_a_restart_and_raises_an_alert(tmp_path):
    node, secret = NodeProcess(tmp_path), tmp_path / "secret"
    secret.write_text(f"{SECRET}\n")
    with running_provider() as provider, node.running():
        assert node.asked("GetDynamicDns") == {"state": "off", "error": None}
        assert not (tmp_path / "meta/dynamic-dns").exists()
        account = ("--server", provider.url, "--username", "paul", "--secret-file", str(secret))
        check = ("--check-url", f"{provider.url}/check", "--ipv6", "off")
        shown = node.cli("dynamic-dns", "set", "attic.example.org", *account, *check)
        assert "current" in shown and SEEN in shown
        assert json.loads(node.cli("dynamic-dns", "status", "--json"))["addresses"] == [SEEN]
        node.stop()
        node.start()
        # The service starts after the S3 listener.
        until(lambda: node.asked("InviteClusterNode", {})["addressScope"] == "public")
        made = node.asked("InviteClusterNode", {})
        assert made["addresses"][-1].startswith("attic.example.org:")
        assert made["addressScope"] == "public" and len(provider.updates) == 1

        status = node.asked("SetDynamicDns", {"secret": "an old s3cr3t"})
        described = of("SetDynamicDns")["responses"]["200"]["content"]["application/json"]
        assert CHECKER.faults(status, described["schema"]) == []
        with pytest.raises(AssertionError, match="refuses the user name or the password"):
            node.cli("dynamic-dns", "set")
        troubles = node.asked("ListClusterTroubles")["troubles"]
        assert "dynamic_dns_failed" in [each["kind"] for each in troubles]
        assert "s3cr3t" not in f"{troubles}{node.asked('GetDynamicDns')}{node.log.read_text()}"

        node.cli("dynamic-dns", "remove")
        assert "No dynamic DNS name is set" in node.cli("dynamic-dns", "status")
        assert node.asked("InviteClusterNode", {})["addressScope"] == "local"
        assert "dynamic_dns" not in str(node.asked("ListClusterTroubles"))
