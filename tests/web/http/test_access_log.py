"""Tests a real node's request log: who, from where, no secrets, and the manual's fail2ban filter.

Each client has a loopback address of its own, by which its line is found.
"""

import http.client
import itertools
import re
import shutil
import socket
import ssl
import struct
import subprocess
import time
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import quote, urlsplit

import pytest

import garage_lite
from tests.e2e.browser import PASSWORD
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.support.process import ADMIN_TOKEN, NODE_ENVIRONMENT, REGION, free_ports
from tests.support.requirements import require_programs
from tests.support.sigv4 import Signer
from tests.support.waiting import until
from tests.web.console.visitor import Visitor, new_member

pytestmark = [pytest.mark.tier("slow"), pytest.mark.timeout(600)]

PROXY = "127.0.0.2"
VICTIM = "203.0.113.66"
FORGED = (
    "2026-01-01T00:00:00.000000Z  INFO web.http.middleware: GET / 403 1 bytes 1.0 ms key - request"
    f" 00 SignatureDoesNotMatch from {VICTIM}"
)
UNKNOWN_KEY = "GK" + "ab" * 12


def new_node(directory, *, tls=False):
    node = ConsoleNode(directory)
    node.web_port, node.k2v_port = free_ports(2)
    secure = ""
    if tls:
        key, certificate = directory / "key.pem", directory / "cert.pem"
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a"
        subprocess.run([*command.split(), "-keyout", key, "-out", certificate], check=True)
        secure = f'tls_certificate = "{certificate}"\ntls_key = "{key}"\n'
    node.console_port, node.socket = free_ports(1)[0], str(directory / "k2v")
    node.config.write_text(
        f'trusted_proxies = ["{PROXY}"]\n{node.config.read_text()}'
        f'[s3_web]\nbind_addr = "[::]:{node.web_port}"\nroot_domain = ".web"\n{secure}'
        f'[k2v_api]\napi_bind_addr = "{node.socket}"\n'
        f'[console]\nbind_addr = "127.0.0.1:{node.console_port}"\n{secure}'
    )
    node.start()
    node.lay_out()
    node.claim()
    return node


class Session:
    """Sends requests, and notes what the line of each must end with."""

    def __init__(self, node):
        self.node, self.expected, self.secrets = node, {}, [ADMIN_TOKEN, PASSWORD]
        self._addresses = (f"127.0.1.{number}" for number in itertools.count(1))

    def expect(self, status, requester, note="", address=None):
        address = address or next(self._addresses)
        self.expected[address] = (status, requester, note)
        return address

    def send(self, source, port, target, headers=(), method="GET", body=b""):
        head = [f"{method} {target} HTTP/1.1", f"Content-Length: {len(body)}"]
        pairs = list(headers.items() if isinstance(headers, dict) else headers)
        if not any(name.lower() == "host" for name, _ in pairs):
            pairs.append(("Host", f"127.0.0.1:{port}"))
        head += [f"{name}: {value}" for name, value in pairs]
        if source == "unix":
            connection = socket.socket(socket.AF_UNIX)
            connection.connect(self.node.socket)
        else:
            server = ("::1" if ":" in source else "127.0.0.1", port)
            connection = socket.create_connection(server, 60, (source, 0))
        with connection, http.client.HTTPResponse(connection) as response:
            connection.sendall("\r\n".join([*head, "", ""]).encode() + body)
            response.begin()
            response.read()
            return response

    def signed(self, key_id, secret, path="/site"):
        headers = Signer(f"127.0.0.1:{self.node.s3_port}", key_id, secret, REGION).sign("GET", path)
        self.secrets.append(headers["authorization"][-64:])
        return headers


def s3_requests(s, key):
    port, tried = s.node.s3_port, f"key {key.access_key}"
    good, wrong = s.signed(key.access_key, key.secret_key), s.signed(key.access_key, "wrong")
    mismatch, unknown = "SignatureDoesNotMatch", "InvalidAccessKeyId"
    s.send(s.expect(200, tried), port, "/site", good | {"X-Forwarded-For": VICTIM})
    s.send(s.expect(403, tried, mismatch), port, "/site", wrong | {"X-Forwarded-For": VICTIM})
    s.send(s.expect(403, "key -", "AccessDenied"), port, "/site")
    s.send(
        s.expect(403, tried, "AccessDenied"),
        port,
        "/other",
        s.signed(*vars(key).values(), "/other"),
    )
    for claimed, shown in (
        (UNKNOWN_KEY, UNKNOWN_KEY),
        ("minioadmin", "minioadmin"),
        (key.secret_key, "..."),
        ("hunter2hunter3", "..."),
    ):
        s.send(s.expect(403, f"key {shown}", unknown), port, "/site", s.signed(claimed, "secret"))
    old = s.signed("old-key", "hunter2hunter2")
    s.send(s.expect(403, "key old-key", "AccessDenied"), port, "/site", old)
    large = good | {"a": "a" * 9000, "b": "b" * 9000}
    s.send(s.expect(400, tried, "RequestHeaderSectionTooLarge"), port, "/site", large)
    s.send(s.expect(400, tried, "InvalidURI"), port, "/site/%ff", good)
    s.send(s.expect(400, "key -", "BadRequest"), port, f"/ {FORGED}")

    stamp = good["x-amz-date"]
    scope = f"/{stamp[:8]}/{REGION}/s3/aws4_request"
    query = f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date={stamp}&X-Amz-Expires=600"
    query += f"&X-Amz-SignedHeaders=host&X-Amz-Signature={'5e' * 32}&X-Amz-Security-Token=s3ss10n"
    s.secrets += ["5e" * 8, "s3ss10n", "v2s1gn"]
    for claimed, line in (
        (key.access_key, (tried, mismatch)),
        (f"\n{FORGED}", ("key ...", unknown)),
    ):
        credential = quote(claimed + scope, safe="")
        s.send(s.expect(403, *line), port, f"/site/a?{query}&X-Amz-Credential={credential}")
    v2 = (
        f"/site/a?AWSAccessKeyId={key.access_key}&Signature=v2s1gn&Expires={int(time.time()) + 600}"
    )
    s.send(s.expect(403, tried, mismatch), port, v2)
    v2_header = {"Authorization": f"AWS {key.access_key}:v2s1gn", "x-amz-date": stamp}
    s.send(s.expect(403, tried, mismatch), port, "/site", v2_header)
    fields = {"key": "a", "policy": "e30=", "x-amz-signature": "5e" * 32, "x-amz-date": stamp}
    fields |= {"x-amz-credential": key.access_key + scope, 'file"; filename="a': "a"}
    part = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'
    form = "".join(part.format(*pair) for pair in fields.items()) + "--b--\r\n"
    kind = {"Content-Type": "multipart/form-data; boundary=b"}
    s.send(s.expect(403, tried, mismatch), port, "/site", kind, "POST", form.encode())

    s.expect(403, tried, mismatch, "2001:db8::7")
    hops = [("X-Forwarded-For", VICTIM), ("X-Forwarded-For", f"[2001:db8::7]:80, {PROXY}")]
    s.send(PROXY, port, "/site", [*wrong.items(), *hops])
    s.expect(403, tried, mismatch, "-")
    s.send(PROXY, port, "/site", wrong | {"X-Forwarded-For": f"x from {VICTIM}"})
    s.send(s.expect(400, tried, "AuthorizationHeaderMalformed", "unix"), 0, "/site", wrong)


def website_requests(s):
    node, site = s.node, {"Host": "site.web"}
    s.send(s.expect(200, "host site.web"), node.web_port, "/", site)
    s.send(
        s.expect(404, "host site.web", "NoSuchKey", "::1"),
        node.web_port,
        quote(f"/\n{FORGED}"),
        site,
    )
    s.send(
        s.expect(403, "host site.web", "AccessDenied"),
        node.web_port,
        "/private",
        site | {"User-Agent": "visitor"},
    )
    s.send(s.expect(400, "host -", "InvalidArgument"), node.web_port, "/", {"Host": FORGED})


def admin_requests(s, at):
    node, port = s.node, s.node.admin_port
    token = node.asked("CreateAdminToken", {"name": f"a\n{FORGED}"[:90], "scope": ["ListKeys"]})
    secret, named = token["secretToken"], f"token {quote(token['name'], safe='')}"
    s.secrets.append(secret.partition(".")[2])
    for bearer, path, line in (
        (ADMIN_TOKEN, "ListBuckets", (200, "token admin_token")),
        (secret, f"ListKeys?pasted={secret}", (200, named)),
        (secret, f"GetKeyInfo?id={secret}", (403, named, "AccessDenied")),
        (secret[:-4] + "AAAA", "ListKeys", (403, named, "InvalidToken")),
        (PASSWORD, "ListKeys", (403, "token -", "InvalidToken")),
    ):
        s.send(s.expect(*line), port, f"/v2/{path}", {"Authorization": f"Bearer {bearer}"})
    s.expect(403, "token -", "InvalidToken", "198.51.100.9")
    s.send(
        PROXY,
        port,
        "/v2/ListKeys",
        {"Authorization": "Bearer a", "X-Forwarded-For": "198.51.100.9"},
    )
    s.expect(400, "token -", address=PROXY)
    s.send(PROXY, port, f"/ {FORGED}")

    ann = new_member(node, "ann")
    s.secrets.append(ann.cookie.partition("=")[2])
    ann.address = s.expect(200, "account ann")
    for _ in range(3):
        assert ann.status == 200
    Visitor(node, s.expect(303, "account admin")).log_in("admin", PASSWORD)
    Visitor(node, s.expect(403, "account ann", "WrongPassword")).log_in("ann", PASSWORD)
    for name in (PASSWORD, f"\u2028{FORGED}"):
        Visitor(node, s.expect(403, "account ...", "WrongPassword")).log_in(name)
    Visitor(node, s.expect(401, "account -")).call("GET", "/api/session")
    path = node.asked("CreateAccount", {"name": "bob"})["invitation"]["path"]
    s.secrets.append(path.partition("=")[2])
    s.send(s.expect(200, "account -"), port, path)
    s.send(s.expect(404, "account -", "WrongCode"), port, path.replace("=", "=aa"))
    s.send(s.expect(404, "account -", "NoSuchEndpoint"), port, path.replace("?", "&"))

    link = Client(node).ask(
        "POST", f"{at}/links", {"seconds": 900, "password": "pw"}, key="private"
    )
    path = urlsplit(link["url"]).path
    shared = "key link:site/private"
    s.send(s.expect(403, shared), node.s3_port, path)
    s.send(s.expect(403, shared, "WrongPassword"), node.s3_port, path, (), "POST", b"password=a")
    entered = s.send(s.expect(303, shared), node.s3_port, path, (), "POST", b"password=pw")
    s.send(s.expect(200, shared), node.s3_port, path + entered.headers["Location"])
    s.secrets += [path.rpartition("/")[2], entered.headers["Location"].rpartition("-")[2]]


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    """A stopped node that has logged every kind of request, at the level `debug`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(NODE_ENVIRONMENT, "GARAGE_LITE_LOG", "debug")
        node = new_node(tmp_path_factory.mktemp("log"))
    with node:
        s, client, key = Session(node), Client(node), node.create_key("app")
        at, _ = client.bucket("site"), client.bucket("other")
        for name in ("index.html", "private"):
            client.call("PUT", f"{at}/content", b"content", key=name)
        bucket = at.rpartition("/")[2]
        granted = {"bucketId": bucket, "accessKeyId": key.access_key, "permissions": {"read": True}}
        node.asked("AllowBucketKey", granted)
        denial = (
            '{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*",'
            ' "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/private",'
            ' "Condition": {"StringEquals": {"aws:UserAgent": "visitor"}}}]}'
        )
        settings = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
        node.asked(f"UpdateBucket?id={bucket}", settings)
        node.asked("SetBucketPolicy", {"bucketId": bucket, "policy": denial})
        old = {"accessKeyId": "old-key", "secretAccessKey": "hunter2hunter2"}
        node.asked("ImportKey", old)
        node.asked("UpdateKey?id=old-key", {"expiration": "2020-01-01T00:00:00Z"})
        s.secrets += [key.secret_key, "hunter2"]
        node.cli("key", "rename", "old-key", "older")
        s3_requests(s, key)
        website_requests(s)
        admin_requests(s, at)
        for path in ("/health", "/metrics", "/static/main.js"):
            s.send("127.0.2.1", node.admin_port, path)
        node.stop()
        s.log = node.log.read_text()
        return s


def test_each_line_says_who_and_from_where(session):
    lines = [line for line in session.log.splitlines() if " INFO web.http.middleware: " in line]
    line = re.compile(
        r"\S+ +INFO \S+ \S+ \S+ (\d+) \d+ bytes \S+ ms (\w+ \S+) request \w+ ?(.*) from (\S+)"
    )
    found = {}
    for status, requester, note, address in (line.fullmatch(each).groups() for each in lines):
        found.setdefault(address, []).append((int(status), requester, note))
    del found["127.0.0.1"]
    assert found == {address: [one] for address, one in session.expected.items()}


def test_a_change_by_a_command_has_a_line(session):
    assert "has called UpdateKey id 'old-key' accessKeyId 'old-key' name 'older'" in session.log


def test_the_log_has_no_secret_no_error_and_no_forged_line(session):
    assert [secret for secret in session.secrets if secret in session.log] == []
    assert not re.search(r" (ERROR|WARN) (web|aiohttp|asyncio)", session.log)
    assert f" {VICTIM}" not in session.log


def manual_files(directory):
    """Copy fail2ban's configuration, and add the files of the manual as its only jail."""
    shutil.copytree(
        "/etc/fail2ban", directory, ignore=shutil.ignore_patterns("defaults-debian.conf")
    )
    page = (Path(garage_lite.__file__).parent / "web/manual/monitoring.md").read_text()
    for name, text in re.findall(r"```ini\n# /etc/fail2ban/(\S+)\n(.*?)```", page, re.DOTALL):
        (directory / name).write_text(text)
    return directory / "filter.d/garage-lite.conf"


@pytest.mark.parametrize(
    "start",
    [r"\1 \2", r"\1 box garage-lite[7]: \1 \2", r"\1 box garage-lite[7]: "],
    ids=["file", "journal", "journal-format"],
)
def test_the_manuals_filter_finds_the_guesses_and_nothing_else(session, tmp_path, start):
    """fail2ban puts the time, the host and the process before each entry of the journal."""
    require_programs("fail2ban-regex")
    (tmp_path / "log").write_text(re.sub(r"(?m)^(\S+) ( ?[A-Z]+ )", start, session.log))
    command = ["fail2ban-regex", "--out", "ip", tmp_path / "log", manual_files(tmp_path / "etc")]
    found = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    guesses = "SignatureDoesNotMatch InvalidAccessKeyId InvalidToken WrongPassword WrongCode"
    wanted = [
        at for at, line in session.expected.items() if line[2] in guesses.split() and at != "-"
    ]
    assert len(wanted) > 15 and sorted(found) == sorted(wanted)


def test_the_guess_that_locks_a_login_counts_too(session, tmp_path):
    require_programs("fail2ban-regex")
    line = next(each for each in session.log.splitlines() if " WrongPassword " in each)
    (tmp_path / "log").write_text(line.replace(" 403 ", " 429 ") + "\n")
    command = ["fail2ban-regex", "--out", "ip", tmp_path / "log", manual_files(tmp_path / "etc")]
    assert subprocess.check_output(command, text=True).split() == line.split()[-1:]


def test_fail2ban_accepts_the_manuals_jail(tmp_path):
    require_programs("fail2ban-client")
    manual_files(tmp_path / "etc")
    command = ["fail2ban-client", "-c", tmp_path / "etc", "-d"]
    settings = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert "['add', 'garage-lite', 'systemd']" in settings
    assert "_SYSTEMD_UNIT=garage-lite.service" in settings


def cancel_download(port, target, headers, how):
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with closing(http.client.HTTPSConnection("127.0.0.1", port, context=context)) as connection:
        connection.request("GET", target, headers=headers)
        with connection.getresponse() as response:
            assert response.status == 200 and response.read(100_000)
            linger = struct.pack("ii", how == "reset", 0)
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            if how == "close_notify":
                with suppress(OSError):
                    connection.sock.unwrap()


def test_a_download_cancelled_over_tls_is_no_error(tmp_path):
    with new_node(tmp_path, tls=True) as node:
        client = Client(node)
        at = client.bucket("films")
        client.call("PUT", f"{at}/content", bytes(40_000_000), key="all/video")
        node.cli("bucket", "website", "--allow", "films")
        own = {"Cookie": f"gl_s={node.log_in()}"}
        downloads = [
            (node.web_port, "/all/video", {"Host": "films.web"}),
            (node.console_port, f"{at}/content?key=all/video", own),
            (node.console_port, f"{at}/zip?key=all/", own),
        ]
        errors = re.compile(r"(?m)^\w+_error_counter.*").findall
        before = errors(node.ask("/metrics", {})[1])
        for download, how in itertools.product(downloads, ("close", "reset", "close_notify")):
            cancel_download(*download, how)
        gone = re.compile(r" 200 [1-9]\d+ bytes .* client gone from 127.0.0.1").findall
        until(lambda: len(gone(node.log.read_text())) == 9, log=node.log_tail)
        assert errors(node.ask("/metrics", {})[1]) == before
        node.stop()
    assert not re.search(r" (ERROR|WARN) (web|aiohttp|asyncio)", node.log.read_text())
