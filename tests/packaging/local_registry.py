"""A real container registry on loopback, in the place of GitHub's. As there, a push needs a login.

The registry itself has no rule for anonymous pulls, so a proxy in front of it checks the login.
"""

import base64
import contextlib
import http.client
import json
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.process import free_ports
from tests.support.requirements import require_programs
from tests.support.waiting import until

CONFIG = """\
version: 0.1
storage: {{filesystem: {{rootdirectory: "{folder}/storage"}}}}
http: {{addr: "127.0.0.1:{port}", relativeurls: true}}
"""
ANONYMOUS = "anonymous"


class Proxy(BaseHTTPRequestHandler):
    """Follows the token protocol of registries. A token is the login that it was issued for."""

    def relay(self):
        registry = self.server
        body = self.read_body()
        scheme, _, login = self.headers.get("Authorization", "").partition(" ")
        if self.path.startswith("/token"):
            self.reply(200, [], json.dumps({"token": login or ANONYMOUS}).encode())
            return
        user = base64.b64decode(login).decode() if login not in ("", ANONYMOUS) else ""
        may_write = user.partition(":")[2] == registry.token
        may_read = registry.is_public and self.command in ("GET", "HEAD")
        if scheme != "Bearer" or not (may_write or may_read):
            challenge = f'Bearer realm="http://{registry.host}/token",service="test"'
            self.reply(401, [("WWW-Authenticate", challenge)], b"")
            return
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", registry.behind)) as real:
            kept = {name: ", ".join(self.headers.get_all(name)) for name in self.headers}
            kept.pop("Transfer-Encoding", None)
            real.request(self.command, self.path, body, kept)
            answer = real.getresponse()
            headers = [each for each in answer.getheaders() if each[0] != "Transfer-Encoding"]
            self.reply(answer.status, headers, answer.read())

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = relay

    def read_body(self):
        if "Transfer-Encoding" not in self.headers:
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size + 2)[:-2])
        self.rfile.readline()
        return b"".join(chunks)

    def reply(self, status, headers, body):
        self.send_response(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        """The tests show skopeo's errors instead."""


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def serving_registry(folder, monkeypatch, token):
    """Provide a registry with `host` and `is_public`. skopeo reaches it without TLS."""
    require_programs("docker-registry", "skopeo")
    folder.mkdir()
    front, behind = free_ports(2)
    (folder / "config.yml").write_text(CONFIG.format(folder=folder, port=behind))
    (folder / ".config/containers").mkdir(parents=True)
    (folder / ".config/containers/registries.conf").write_text(
        f'[[registry]]\nlocation = "127.0.0.1:{front}"\ninsecure = true\n'
    )
    monkeypatch.setenv("HOME", str(folder))
    with (folder / "log").open("wb") as log:
        serve = ["docker-registry", "serve", folder / "config.yml"]
        process = subprocess.Popen(serve, stdout=log, stderr=log)
    server = ThreadingHTTPServer(("127.0.0.1", front), Proxy)
    server.host, server.behind = f"127.0.0.1:{front}", behind
    server.token, server.is_public = token, True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        until(lambda: is_listening(behind), process=process, log=(folder / "log").read_text)
        yield server
    finally:
        server.shutdown()
        server.server_close()
        process.terminate()
        process.wait(10)


def inspect(image, *options):
    """Return what a client without a login sees of an image, or None if it sees none."""
    command = ["skopeo", "inspect", "--no-creds", *options, f"docker://{image}"]
    done = subprocess.run(command, capture_output=True)
    return None if done.returncode else json.loads(done.stdout)
