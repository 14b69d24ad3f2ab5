"""A console client that keeps its cookie, and can come from any loopback address."""

import http.client
import json
import time
from contextlib import closing
from urllib.parse import quote, urlencode, urlsplit

from garage_lite.web.console.auth.second_factor import code_at
from tests.clients.conftest import Site, boto_client
from tests.e2e.client import Answer
from tests.support.process import Key

PASSWORD = "four quiet rivers l'été"


class Visitor:
    def __init__(self, node, address="127.0.0.1"):
        self.node, self.address, self.cookie = node, address, ""

    def call(self, method, path, value=None, /, *, form=None, password="", **query):
        host = f"127.0.0.1:{self.node.admin_port}"
        headers = {"Origin": f"http://{host}", "Cookie": self.cookie, "X-Garage-Lite": "1"}
        headers["X-Garage-Lite-Password"] = quote(password)
        body = value if value is None or isinstance(value, bytes) else json.dumps(value)
        if form is not None:
            body, headers["Content-Type"] = urlencode(form), "application/x-www-form-urlencoded"
        with closing(
            http.client.HTTPConnection(host, timeout=60, source_address=(self.address, 0))
        ) as link:
            link.request(method, f"{path}?{urlencode(query)}" if query else path, body, headers)
            found = link.getresponse()
            self.cookie = found.getheader("Set-Cookie", self.cookie).partition(";")[0]
            return Answer(found.status, {}, found.read())

    def ask(self, *arguments, **query):
        answer = self.call(*arguments, **query)
        assert answer.status == 200, answer
        return answer.json

    def ended(self, job):
        """Return a job on files once it has ended."""
        while job["state"] == "running":
            job = self.ask("GET", f"/api/jobs/{job['id']}", wait=1)
        return job

    def log_in(self, name, password=PASSWORD, **more):
        return self.call("POST", "/login", form={"name": name, "password": password, **more})

    def add_factor(self, password=PASSWORD, **more):
        """Add a new second factor, and return the answer, which has the recovery codes."""
        secret = self.ask("GET", "/api/second-factor")["secret"]
        code = code_at(secret, int(time.time()) // 30)
        fields = {"password": password, "secret": secret, "code": code, **more}
        return self.call("POST", "/api/second-factor", fields)

    def remove_factor(self, code, password=PASSWORD):
        return self.call("DELETE", "/api/second-factor", {"password": password, "code": code})

    @property
    def status(self):
        return self.call("GET", "/api/session").status


def new_member(node, name, **fields):
    """Create an account, and return a client that has set its password."""
    link = node.asked("CreateAccount", {"name": name, **fields})["invitation"]
    visitor = Visitor(node)
    assert visitor.call("POST", link["path"], form={"password": PASSWORD}).status == 303
    return visitor


def publish(visitor, name):
    """Create a website whose home page is its name, and return the bucket's id."""
    made = visitor.ask("POST", "/v2/CreateBucket", {"globalAlias": name})["id"]
    visitor.ask("PUT", f"/api/objects/{made}/content", name.encode(), key="index.html")
    access = {"enabled": True, "indexDocument": "index.html"}
    visitor.ask("POST", "/v2/UpdateBucket", {"websiteAccess": access}, id=made)
    return made


def link_status(node, link):
    host = node.endpoint.removeprefix("http://")
    with closing(http.client.HTTPConnection(host, timeout=60)) as connection:
        connection.request("GET", urlsplit(link["url"]).path)
        return connection.getresponse().status


def with_space(node, name, quota=10**8):
    """Create a member as the console does. Return its client and its private space's id."""
    space = {"globalAlias": f"{name}-private", "permanentDelete": False}
    visitor = new_member(node, name, quota=quota, space=space)
    return visitor, visitor.ask("GET", "/v2/ListBuckets")[0]["id"]


def boto_for(node, key):
    """Return an S3 client for a key as CreateKey describes it."""
    return boto_client(Site(node.endpoint, Key.of(key)))
