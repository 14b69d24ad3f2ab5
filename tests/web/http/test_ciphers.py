"""Tests the choice of the cipher. OpenSSL examines the processor once in each process."""

import json
import os
import signal
import socket
import ssl
import subprocess
import sys

import pytest

from garage_lite.web.http.ciphers import lacks_aes
from tests.support.process import NodeProcess, free_ports
from tests.support.waiting import until
from tests.web.certificates import make_certificate
from tests.web.http.tls_client import WITHOUT_AES, openssl_config

CHACHA = ["TLS_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"]
AES = ["TLS_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"]
SCRIPT = """
import json, ssl, subprocess
from garage_lite.web.http import ciphers, tls
inherited = subprocess.check_output("env")
ciphers.prefer_fastest_cipher()
assert subprocess.check_output("env") == inherited
context = tls.CertificatesByName(print).context
first = {each["protocol"]: each["name"] for each in reversed(context.get_ciphers())}
print(json.dumps([first["TLSv1.3"], first["TLSv1.2"], context.num_tickets]))
"""


@pytest.mark.parametrize(
    ("settings", "lacks"),
    [
        (b"OPENSSL_ia32cap=0xfffa32034f8bffff:0x1c07ab", False),
        (b"OPENSSL_ia32cap=0xfdfa32014f8bffff:0x0 env:~0x200000200000000:0", True),
        (b"OPENSSL_armcap=0x0", True),
        (b"OPENSSL_armcap=0x3", True),
        (b"OPENSSL_armcap=0x81", True),
        (b"OPENSSL_armcap=0xbd", False),
        (b"OPENSSL_s390xcap=stfle:0x0", False),
    ],
)
def test_the_processor_is_recognized(settings, lacks):
    assert lacks_aes(settings) == lacks


def chosen(variables):
    """Return the first suites of TLS 1.3 and 1.2, and the number of session tickets."""
    command = [sys.executable, "-c", SCRIPT]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True)
    assert not done.stderr
    return json.loads(done.stdout)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("line", "suites"),
    [
        ("", CHACHA),
        (f"Ciphersuites = {AES[0]}", AES),
        (f"1.ciphersuites = {AES[0]}:{CHACHA[0]}", AES),
        ("CipherString = DEFAULT:!CHACHA20", AES),
        ("CipherString = ECDHE+AESGCM", AES),
        ("CipherString = DEFAULT:!kDHE:@SECLEVEL=2", CHACHA),
    ],
)
def test_the_operators_settings_stay_in_force(tmp_path, line, suites):
    (tmp_path / "policy").write_text(f"NumTickets = 7\n{line}\n")
    config = openssl_config(tmp_path, f".include {tmp_path}/policy")
    assert chosen(WITHOUT_AES | config) == [*suites, 7]


@pytest.mark.tier("medium")
@pytest.mark.parametrize("text", [None, "", "[broken"])
def test_no_configuration_is_needed(tmp_path, text):
    if text is not None:
        (tmp_path / "file").write_text(text)
    assert chosen(WITHOUT_AES | {"OPENSSL_CONF": f"{tmp_path}/file"})[:2] == CHACHA


@pytest.mark.tier("medium")
def test_the_choice_follows_this_processor():
    with open("/proc/cpuinfo") as file:
        expected = AES if "aes" in file.read().split() else CHACHA
    assert chosen({"OPENSSL_CONF": os.devnull})[:2] == expected


def negotiated(port, certificate):
    for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
        context = ssl.create_default_context(cafile=certificate)
        context.maximum_version = version
        with context.wrap_socket(socket.socket(), server_hostname="localhost") as client:
            client.connect(("127.0.0.1", port))
            yield client.cipher()[0]


@pytest.mark.tier("slow")
def test_every_listener_prefers_chacha_also_after_a_reload(tmp_path):
    certificate, key = make_certificate(tmp_path, "node")
    with NodeProcess(tmp_path) as node:
        web, k2v, console = free_ports(3)
        ports = node.s3_port, node.admin_port, web, k2v, console
        text = node.config.read_text() + (
            f'[s3_web]\nbind_addr = "127.0.0.1:{web}"\nroot_domain = ".web"\n'
            f'[k2v_api]\napi_bind_addr = "127.0.0.1:{k2v}"\n'
            f'[console]\nbind_addr = "127.0.0.1:{console}"\n'
        )
        files = f']\ntls_certificate = "{certificate}"\ntls_key = "{key}"\n'
        node.config.write_text(text.replace("]\n", files))
        node.environment |= WITHOUT_AES
        node.launch()
        until(lambda: "is ready" in node.log_tail(), 60, process=node.process, log=node.log_tail)
        assert [list(negotiated(port, certificate)) for port in ports] == [CHACHA] * 5
        make_certificate(tmp_path, "node")
        node.process.send_signal(signal.SIGHUP)
        until(lambda: node.log_tail().count("was reloaded") == 5, 30, log=node.log_tail)
        assert [list(negotiated(port, certificate)) for port in ports] == [CHACHA] * 5
        for only in (["-tls1_3", "-ciphersuites", AES[0]], ["-tls1_2", "-cipher", AES[1]]):
            command = ["openssl", "s_client", "-connect", node.host, *only]
            assert f"Cipher is {only[2]}" in subprocess.check_output(command, input="", text=True)
