"""Follows the manual with a real node, the real lego and Pebble."""

from __future__ import annotations

import contextlib
import re
import shutil
import socket
import ssl

import boto3
import pytest
from botocore.config import Config

from garage_lite.cli import main
from tests.services.certificates.pebble import (
    DOMAIN,
    Pebble,
    PublicNode,
    fetch,
    is_listening,
    plain,
)
from tests.support.process import REGION
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(600)

TOKEN = {"Authorization": "Bearer admin-token-of-a-test"}
OUTSIDER = {**TOKEN, "X-Forwarded-For": "203.0.113.9"}


class Site:
    """A node, its certificate authority, and the owner's commands."""

    def __init__(self, node, ca, capsys):
        self.node, self.ca, self._capsys = node, ca, capsys
        self.lego = node.directory / "lego"

    def run(self, line, code=0):
        status = main(["-c", str(self.node.config), *line.split()])
        output = "".join(self._capsys.readouterr())
        assert status == code, output + self.node.log_tail()
        return output

    def install_lego(self):
        self.lego.symlink_to(shutil.which("lego"))

    def set_domain(self, options="", code=0):
        line = f"domain set {DOMAIN} --email me@example.org --accept-terms {options}"
        return self.run(f"{line} --acme-directory {self.ca.url} --acme-ca {self.ca.ca_file}", code)

    def client(self, endpoint, style="path"):
        return boto3.client(
            "s3",
            endpoint_url=endpoint,
            region_name=REGION,
            aws_access_key_id=self.key["accessKeyId"],
            aws_secret_access_key=self.key["secretAccessKey"],
            config=Config(s3={"addressing_style": style}, signature_version="s3v4"),
        )

    def add_buckets(self, *websites):
        self.key = self.node.admin("CreateKey", {"allow": {"createBucket": True}})
        with contextlib.closing(self.client(self.node.endpoint)) as client:
            for name in ("private", *websites):
                client.create_bucket(Bucket=name)
                client.put_object(Bucket=name, Key="index.html", Body=name.encode())
        for name in websites:
            self.run(f"bucket website --allow {name}")

    def get(self, name, path="/", headers=None):
        status, _, body = fetch(self.node.secure(name, self.ca.root), "GET", path, None, headers)
        return status, body

    def signed(self, method, bucket, style, body=None):
        """Send a presigned request for a bucket's index.html to the public endpoint."""
        with contextlib.closing(self.client(f"https://{DOMAIN}", style)) as client:
            target = {"Bucket": bucket, "Key": "index.html"}
            url = client.generate_presigned_url(f"{method.lower()}_object", target)
        name, _, path = url.removeprefix("https://").partition("/")
        status, _, content = fetch(self.node.secure(name, self.ca.root), method, f"/{path}", body)
        return status, content

    def on_port_80(self, path, host, headers=None):
        return fetch(
            plain(self.node.http_port), "GET", path, None, {"Host": host, **(headers or {})}
        )

    def alerts(self):
        (report,) = self.node.admin("GetNodeHealth?node=self")["success"].values()
        return [one["detail"]["reason"] for one in report["troubles"] if "https" in one["kind"]]


@pytest.fixture
def start(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("GARAGE_LITE_LEGO", str(tmp_path / "lego"))
    with contextlib.ExitStack() as stop:

        def start(*, console):
            node = PublicNode(tmp_path, console=console)
            site = Site(node, stop.enter_context(Pebble(tmp_path, node.http_port)), capsys)
            stop.callback(node.kill)
            node.start()
            node.lay_out()
            return site

        yield start


def test_http_01_on_a_box(start):
    site = start(console=True)
    node, ca = site.node, site.ca
    site.add_buckets("broken", "blog", "www.other.test", "nas.lan")
    assert site.on_port_80("/v2/ListKeys", "garage.local", OUTSIDER)[0] == 200
    assert not is_listening(node.https_port)
    assert "lego, which obtains the certificates, is not installed" in site.set_domain(code=1)
    assert site.on_port_80("/", DOMAIN)[0] == 503
    ca.start()
    ca.change_dns("set-servfail", host=f"broken.{DOMAIN}.")
    site.install_lego()
    assert f"broken.{DOMAIN}: The certificate authority" in site.run("domain renew", 1)
    assert {name: each["state"] for name, each in node.certificates().items()} == {
        DOMAIN: "valid",
        f"broken.{DOMAIN}": "failed",
        f"blog.{DOMAIN}": "valid",
        "www.other.test": "valid",
    }
    assert site.alerts() == []
    assert site.get(f"blog.{DOMAIN}") == (200, b"blog")
    assert site.get("www.other.test") == (200, b"www.other.test")
    assert site.get(DOMAIN, headers={"Host": "nas.lan"})[0] == 404
    assert site.signed("PUT", "private", "path", b"x" * 3_000_000)[0] == 200
    assert site.signed("GET", "private", "path") == (200, b"x" * 3_000_000)
    with pytest.raises(ssl.SSLError):
        site.get(f"broken.{DOMAIN}")
    status, headers, _ = site.on_port_80("/a%20b?c=d", f"Blog.{DOMAIN}")
    assert (status, headers["Location"]) == (301, f"https://blog.{DOMAIN}/a%20b?c=d")
    check_console_is_private(site)

    ca.change_dns("clear-servfail", host=f"broken.{DOMAIN}.")
    assert f"https://console.{DOMAIN}" in site.run("domain set --public-console on")
    assert site.get(f"broken.{DOMAIN}") == (200, b"broken")
    assert site.get(f"console.{DOMAIN}", "/v2/ListKeys", TOKEN)[0] == 200
    assert site.get(f"console.{DOMAIN}", "/v2/ListKeys")[0] == 403
    assert site.get(f"console.{DOMAIN}", "/v2/ListKeys", {**TOKEN, "Host": "localhost"})[0] == 404
    opened = node.secure(f"console.{DOMAIN}", ca.root)
    opened.request("GET", "/health")
    assert opened.getresponse().read().startswith(b"Garage Lite is")
    site.run("domain set --public-console off")
    with contextlib.suppress(OSError):  # the node may have closed the idle connection
        assert fetch(opened, "GET", "/v2/ListKeys", None, TOKEN)[0] == 404
    assert site.get(f"console.{DOMAIN}", "/v2/ListKeys", TOKEN)[0] == 404

    before = node.served_certificate(DOMAIN)
    node.stop()
    ca.stop()
    node.start()
    assert f"https://blog.{DOMAIN}" in site.run("domain status")
    assert node.served_certificate(DOMAIN) == before
    check_console_is_private(site)
    site.run("domain remove", 1)
    site.run("domain remove --yes")
    assert not is_listening(node.https_port)
    assert list((node.directory / "meta/https").iterdir()) == []
    assert site.on_port_80("/v2/ListKeys", "garage.local", OUTSIDER)[0] == 404
    node.stop()
    assert "Traceback" not in node.log.read_text()


def check_console_is_private(site):
    for host in ("garage.local", "127.0.0.1", "localhost"):
        assert site.on_port_80("/v2/ListKeys", host, TOKEN)[0] == 200
        for path in ("/", "/v2/ListKeys", "/metrics", "/status"):
            assert site.on_port_80(path, host, OUTSIDER)[0] == 404
            assert site.get(DOMAIN, path, {**TOKEN, "Host": host})[0] == 404
    assert site.get(DOMAIN, "/v2/ListKeys", {**TOKEN, "Host": f"console.{DOMAIN}"})[0] == 404


def test_dns_01_with_a_wildcard(start, tmp_path):
    site = start(console=False)
    site.install_lego()
    site.ca.start()
    site.add_buckets("blog")
    credentials = tmp_path / "dns.env"
    options = f"--dns httpreq --dns-credentials {credentials} --dns-propagation-check off"
    options += f" --dns-resolver 127.0.0.1:{site.ca.dns}"
    credentials.write_text("EXEC_PATH=/bin/true\n")
    assert "not a supported DNS provider" in site.set_domain(options.replace("httpreq", "exec"), 1)
    assert "httpreq has no setting 'EXEC_PATH'" in site.set_domain(options, 1)
    assert "No domain is set" in site.run("domain status")
    assert "HTTPREQ_ENDPOINT" in site.run("domain providers")

    credentials.write_text(
        f"export HTTPREQ_ENDPOINT='{site.ca.dns_api}'\nHTTPREQ_USERNAME=u\nHTTPREQ_PASSWORD=pa55\n"
    )
    with socket.create_server(("127.0.0.1", site.node.https_port)):
        assert f"can't listen on 127.0.0.1:{site.node.https_port}" in site.set_domain(options, 1)
        assert site.node.admin("GetHttpsStatus")["s3Url"] is None
        assert "can't listen" in site.alerts()[0]
    site.run("domain renew")
    assert list(site.node.certificates()) == [DOMAIN, f"*.{DOMAIN}"]
    assert site.get(f"blog.{DOMAIN}") == (200, b"blog")
    assert site.signed("GET", "private", "virtual") == (200, b"private")
    assert site.get(f"private.{DOMAIN}", "/index.html")[0] == 403
    assert site.signed("PUT", "blog", "virtual", b"new")[0] == 200
    assert site.get(f"blog.{DOMAIN}") == (200, b"new")
    assert site.get(f"console.{DOMAIN}", "/v2/ListKeys", TOKEN)[0] == 404
    assert site.on_port_80("/", DOMAIN)[0] == 301
    assert site.on_port_80("/v2/ListKeys", "localhost", TOKEN)[0] == 404
    assert "pa55" not in str(site.node.admin("GetHttpsStatus")) + site.node.log.read_text()
    site.node.stop()


def test_renewal_without_a_restart_and_its_failure(start):
    site = start(console=False)
    node, ca = site.node, site.ca
    site.install_lego()
    assert "can't be reached" in site.set_domain(code=1)
    assert site.alerts()[0].startswith(f"{DOMAIN} has no certificate.")
    ca.start()
    site.run("domain renew")
    first = node.served_certificate(DOMAIN)

    ca.change_dns("set-servfail", host=f"{DOMAIN}.")
    site.run("domain renew --force", 1)
    (alert,) = site.alerts()
    assert "expires on" in alert and "was not renewed" in alert
    assert node.served_certificate(DOMAIN) == first
    assert node.certificates()[DOMAIN]["state"] == "valid"

    # The new CA does not know the account, and its certificates are soon due.
    ca.change_dns("clear-servfail", host=f"{DOMAIN}.")
    ca.stop()
    ca.start(lifetime_seconds=9)
    seen = {first}

    def has_renewed_by_itself():
        if node.certificates()[DOMAIN]["error"]:  # also if the machine was too slow for them
            node.admin("RenewCertificates", {})
            seen.intersection_update({first})
        seen.add(node.served_certificate(DOMAIN))
        return len(seen) == 3

    until(has_renewed_by_itself, 300, pause=0.1)
    node.stop()


def test_two_nodes_serve_a_domain_that_leads_to_one(start, tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("GARAGE_LITE_LEGO", str(tmp_path / "missing"))
    front = start(console=False)
    front.ca.start()
    front.add_buckets("blog")
    assert "is not installed" in front.set_domain(code=1)
    monkeypatch.setenv("GARAGE_LITE_LEGO", shutil.which("lego"))
    (tmp_path / "back").mkdir()
    node = PublicNode(tmp_path / "back", console=False)
    secret = re.search("rpc_secret.*", front.node.config.read_text())[0]
    node.config.write_text(re.sub("rpc_secret.*", secret, node.config.read_text()))
    node.domain_ports = front.node.domain_ports
    back = Site(node, front.ca, capsys)
    with node.running(lay_out=False, stop=False):
        back.run(f"node connect {front.run('node id -q')}")
        back.set_domain()
        for site in (back, front):
            until(
                lambda at=site.node: (
                    [c["state"] for c in at.certificates().values()] == ["valid"] * 2
                ),
                120,
                pause=0.2,
            )
            assert site.get(f"blog.{DOMAIN}") == (200, b"blog")
        assert node.served_certificate(DOMAIN) == front.node.served_certificate(DOMAIN)
        report = node.admin("CheckDomain", {"domain": DOMAIN, "challenge": "dns-01"})
        assert [(f["code"], f["level"]) for f in report["findings"]] == [("other_node", "ok")]
    assert front.on_port_80("/.well-known/acme-challenge/unknown", DOMAIN)[0] == 404
