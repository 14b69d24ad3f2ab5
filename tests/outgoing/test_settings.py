"""The keys and variables for outgoing connections, and the files of authorities."""

import codecs
import ssl

import pytest

from garage_lite.config.outgoing import configure_command, outgoing_settings, settings_of_file
from garage_lite.core.errors import ConfigError
from garage_lite.outgoing.settings import Proxy, parse_proxy
from garage_lite.services.certificates.lego import network_variables

PROXY = {"GARAGE_OUTGOING_PROXY": "http://me:s3cr3t@proxy.test:3128"}


def test_proxy_addresses():
    assert parse_proxy(" proxy.test:3128 ") == Proxy("proxy.test:3128")
    assert parse_proxy("HTTP://[::1]/") == Proxy("[::1]:80")
    for typed in ("http://me:p%40%2F%23:@proxy.test:1", "me:p@/#:@proxy.test:1"):
        proxy = parse_proxy(typed)
        assert proxy == Proxy("proxy.test:1", "me", "p@/#:") == parse_proxy(proxy.secret_url)
    assert "s3cr3t" not in repr(outgoing_settings({}, PROXY))


def test_a_bad_proxy_is_refused_without_its_password():
    for typed in (
        *("socks5://me:s3cr3t@proxy.test", "https://me:s3cr3t@proxy.test", "http://me:s3cr3t"),
        *("me:s3cr3t@", "me:s3cr3t@proxy.test:99999", "me:s3cr3t@proxy.test/a.pac", "a b:1"),
    ):
        with pytest.raises(ConfigError, match="GARAGE_OUTGOING_PROXY: expected http://") as caught:
            outgoing_settings({}, {"GARAGE_OUTGOING_PROXY": typed})
        assert "s3cr3t" not in caught.value.message


def test_exceptions():
    listed = "*.lan, NAS.test,10.0.0.0/8 fd00::/8,192.0.2.1,s3.test:9000"
    settings = outgoing_settings({}, PROXY | {"NO_PROXY": f"{listed},<local>"})
    assert settings == outgoing_settings({}, PROXY | {"GARAGE_OUTGOING_NO_PROXY": listed})
    direct = "a.lan nas.test. bucket.NAS.test 10.1.2.3 fd00::1 192.0.2.1 localhost a.localhost"
    direct += " 127.9.0.1 ::1 ::ffff:127.0.0.1 0.0.0.0 fe80::1 box.local"
    assert [host for host in direct.split() if settings.proxy_for(host, 443)] == []
    for host in ("plan", "mynas.test", "11.0.0.1", "192.0.2.11", "s3.test", "localhost.test"):
        assert settings.proxy_for(host, 443), host
    assert not settings.proxy_for("s3.test", 9000)
    assert not outgoing_settings({}, PROXY | {"no_proxy": "*"}).proxy_for("a.test", 80)
    with pytest.raises(ConfigError, match="without http://"):
        outgoing_settings({}, {"GARAGE_OUTGOING_NO_PROXY": "http://nas.test"})


def test_the_environment_overrides_the_file_which_needs_no_other_key(tmp_path):
    path = tmp_path / "garage.toml"
    assert settings_of_file(str(path), {"HTTPS_PROXY": "usual.test:1"}).proxy is None
    path.write_text('outgoing_proxy = "file.test:1"\noutgoing_no_proxy = []\nblock_size = "?"')
    settings = settings_of_file(str(path), {"NO_PROXY": "*"})
    assert settings.proxy_for("a.test", 80) == Proxy("file.test:1")
    assert settings_of_file(str(path), PROXY).proxy.address == "proxy.test:3128"


def test_files_of_authorities(pair, tmp_path):
    pem, path = pair[0].read_text(), tmp_path / "ca"
    environ = {"GARAGE_OUTGOING_CA_FILE": str(path)}
    with pytest.raises(ConfigError, match="ca of outgoing_ca_file can't be used: No such file"):
        configure_command(None, environ)
    for content in (
        codecs.BOM_UTF8 + pem.replace("\n", "\r\n").encode(),
        pem.encode("utf-16"),
        f"# Autorité\n{pem.replace(chr(10), ' ')}".encode("cp1252"),
        ssl.PEM_cert_to_DER_cert(pem),
    ):
        path.write_bytes(content)
        assert outgoing_settings({}, environ).ca_pem == pem
    for text, problem in {
        "": "no certificate",
        "<html>": "no certificate",
        pem[:200]: "damaged",
        pem + pem[:200]: "damaged",
        pem + pem[:100] + pem[200:]: "damaged",
        pem + pair[1].read_text(): "private key",
    }.items():
        path.write_text(text)
        settings = outgoing_settings({}, environ)
        assert problem in settings.ca_problem and not settings.ca_pem
    assert "not a file" in outgoing_settings({"outgoing_ca_file": str(tmp_path)}, {}).ca_problem


def test_lego_inherits_the_usual_variables_unless_a_proxy_is_set():
    usual = {"https_proxy": "usual.test:1", "NO_PROXY": "lan", "SSL_CERT_FILE": "/bundle"}
    assert network_variables(outgoing_settings({}, usual), usual | {"SECRET": "1"}) == usual
    found = network_variables(outgoing_settings({}, usual | PROXY), usual)
    assert found["HTTPS_PROXY"] == PROXY["GARAGE_OUTGOING_PROXY"] and "https_proxy" not in found
    assert found["NO_PROXY"].endswith(",lan") and found["SSL_CERT_FILE"] == "/bundle"
