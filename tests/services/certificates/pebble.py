"""Pebble, the ACME test server, with a DNS server for it and a node that orders from it.

Everything listens on loopback. Every name resolves to 127.0.0.1 unless a test says otherwise.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from tests.support.process import NodeProcess, free_ports
from tests.support.waiting import until

DOMAIN = "box.test"
LOCAL_NETWORK = """
import runpy, socket
from garage_lite.core.disk.fs import interfaces
from garage_lite.services.certificates import probe

async def test(self, domain, address, port, real=probe.PortProbe.test, *, is_tls):
    return await real(self, domain, address, {https_port} if is_tls else port, is_tls=is_tls)

def getaddrinfo(name, port, family=0, *more, real=socket.getaddrinfo, **options):
    if not name.endswith("."):
        return real(name, port, family, *more, **options)
    if family != socket.AF_INET or not name.endswith("{domain}."):
        raise socket.gaierror(socket.EAI_NONAME, "unknown")
    return real("127.0.0.1", port, family, *more, **options)

socket.getaddrinfo = getaddrinfo
interfaces.gateway_of = lambda routes: None
probe.PortProbe.test = test
probe.HTTP_PORT = {http_port}
probe.CONNECT_SECONDS = probe.RESOLVE_SECONDS = 25
runpy.run_module("garage_lite", run_name="__main__")
"""
"""Runs a node whose check reaches neither the machine's resolver, nor its router, nor 80 or 443."""


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def fetch(connection, method, path, body=None, headers=None):
    """Return the status, headers and body of one request, and close the connection."""
    with contextlib.closing(connection):
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


def plain(port):
    return http.client.HTTPConnection("127.0.0.1", port, timeout=60)


class Pebble:
    def __init__(self, directory, http_port):
        self._directory, self._http_port = directory, http_port
        self._acme, self._management, self.dns, self._dns_control = free_ports(4)
        self.url = f"https://127.0.0.1:{self._acme}/dir"
        self.ca_file = directory / "pebble.crt"
        self._server = None
        self._stop = contextlib.ExitStack()

    def __enter__(self):
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        command += " -subj /CN=pebble -addext subjectAltName=IP:127.0.0.1"
        command += " -keyout pebble.key -out pebble.crt"
        subprocess.run(command.split(), cwd=self._directory, check=True, capture_output=True)
        with contextlib.ExitStack() as stop:
            words = ["pebble-challtestsrv", "-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="]
            words += [f"-dns01=127.0.0.1:{self.dns}", f"-management=127.0.0.1:{self._dns_control}"]
            stop.callback(_end, self._launch(words))
            stop.callback(self.stop)
            until(lambda: is_listening(self._dns_control) and is_listening(self.dns))
            self.dns_api = stop.enter_context(self._dns_api())
            self._stop = stop.pop_all()
        return self

    def __exit__(self, *_):
        self._stop.close()

    def _launch(self, words):
        environment = {"PATH": os.environ["PATH"], "PEBBLE_VA_NOSLEEP": "1"}
        environment |= {"PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
        with (self._directory / "pebble.log").open("ab") as log:
            return subprocess.Popen(
                words, cwd=self._directory, env=environment, stdout=log, stderr=log
            )

    def start(self, lifetime_seconds=90 * 86_400):
        """Start a CA with a new root and no accounts."""
        settings = {
            "listenAddress": f"127.0.0.1:{self._acme}",
            "managementListenAddress": f"127.0.0.1:{self._management}",
            "certificate": "pebble.crt",
            "privateKey": "pebble.key",
            "httpPort": self._http_port,
            "certificateValidityPeriod": lifetime_seconds,
        }
        (self._directory / "pebble.json").write_text(json.dumps({"pebble": settings}))
        words = ["pebble", "-config=pebble.json", f"-dnsserver=127.0.0.1:{self.dns}"]
        self._server = self._launch(words)
        until(lambda: is_listening(self._acme) and is_listening(self._management))
        trust = ssl.create_default_context(cafile=self.ca_file)
        connection = http.client.HTTPSConnection("127.0.0.1", self._management, context=trust)
        self.root = fetch(connection, "GET", "/roots/0")[2].decode()

    def stop(self):
        server, self._server = self._server, None
        if server is not None:
            _end(server)

    def change_dns(self, action, **fields):
        assert fetch(plain(self._dns_control), "POST", f"/{action}", json.dumps(fields))[0] == 200

    @contextlib.contextmanager
    def _dns_api(self):
        """Serve the API of lego's provider `httpreq`, and yield its URL."""
        change_dns = self.change_dns

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                record = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                action = "set-txt" if self.path == "/present" else "clear-txt"
                change_dns(action, host=record["fqdn"], value=record["value"])
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_):
                pass

        with HTTPServer(("127.0.0.1", 0), Handler) as server:
            thread = threading.Thread(target=server.serve_forever, args=(0.05,))
            thread.start()
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()
                thread.join()


def _end(process):
    process.kill()
    process.wait()


class PublicNode(NodeProcess):
    """A node whose HTTPS and HTTP ports are on loopback. With `console`, the console is on the HTTP
    port too, as on a box."""

    def __init__(self, directory, *, console):
        super().__init__(directory)
        self._script = None
        self.https_port, self.http_port = free_ports(2)
        self.domain_ports = self.http_port, self.https_port
        """Where the check of the domain arrives."""
        text = f'\n[https]\nbind_addr = "127.0.0.1:{self.https_port}"\n'
        text += f'http_bind_addr = "127.0.0.1:{self.http_port}"\n'
        if console:
            text += f'\n[console]\nbind_addr = "127.0.0.1:{self.http_port}"\n'
        self.config.write_text(self.config.read_text() + text)

    def launch(self):
        self._script = LOCAL_NETWORK.format(
            domain=DOMAIN, http_port=self.domain_ports[0], https_port=self.domain_ports[1]
        )
        super().launch()
        self._script = None

    def _command(self):
        if self._script is None:
            return super()._command()
        return [sys.executable, "-c", self._script, "-c", str(self.config)]

    def admin(self, operation, body=None):
        method = "GET" if operation.startswith(("Get", "List")) else "POST"
        headers = {"Authorization": "Bearer admin-token-of-a-test"}
        content = None if body is None else json.dumps(body)
        status, _, text = fetch(
            plain(self.admin_port), method, f"/v2/{operation}", content, headers
        )
        assert status == 200, text
        return json.loads(text)

    def certificates(self):
        return {each["name"]: each for each in self.admin("GetHttpsStatus")["certificates"]}

    def secure(self, name, root):
        """Return a connection on which the certificate was verified for the name, unless `root` is
        None."""
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if root is None:
            trust.check_hostname, trust.verify_mode = False, ssl.CERT_NONE
        else:
            trust.load_verify_locations(cadata=root)
        connection = http.client.HTTPConnection(name, timeout=60)
        connection.default_port, connection.port = 443, 443
        with socket.create_connection(("127.0.0.1", self.https_port), 60) as raw:
            connection.sock = trust.wrap_socket(raw, server_hostname=name)
        return connection

    def served_certificate(self, name):
        with contextlib.closing(self.secure(name, None)) as connection:
            return connection.sock.getpeercert(binary_form=True)
