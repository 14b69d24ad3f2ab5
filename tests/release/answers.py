"""Sends requests that are described as JSON, and compares the answers with recorded ones.

A request is a dict with `api` (s3, k2v, admin, web or anonymous) and `path`. It may also have
`method`, `query`, `headers`, and `user`, which names an access key or an admin token.
"""

import hashlib
import json
from urllib.parse import quote
from xml.parsers import expat

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.release.nodes import request
from tests.support.process import REGION

_VOLATILE_HEADERS = {"date", "server", "connection", "x-amz-request-id", "x-amz-id-2"}


def send(node, credentials, call, body=b""):
    """Send the request `call` to a node and return the reply."""
    api, method, user = call["api"], call.get("method", "GET"), call.get("user", "owner")
    path, headers = quote(call["path"]), call.get("headers", {})
    query = "&".join(f"{k}={quote(v, safe='')}" for k, v in sorted(call.get("query", {}).items()))
    ports = {"admin": node.admin_port, "k2v": node.k2v_port, "web": node.web_port}
    port = ports.get(api, node.s3_port)
    target = f"{path}?{query}" if query else path
    if api == "admin":
        headers = {**headers, "authorization": f"Bearer {credentials['tokens'][user]}"}
    elif api in ("s3", "k2v"):
        signed = AWSRequest(method, f"http://127.0.0.1:{port}{target}", headers, body)
        S3SigV4Auth(Credentials(*credentials["keys"][user]), api, REGION).add_auth(signed)
        headers = dict(signed.headers)
    return request(port, method, target, headers, body)


def describe(reply):
    """Return the parts of a reply that must not change, as JSON values."""
    content_type = reply.headers.get("content-type", "")
    if reply.status >= 400:
        answer = {"status": reply.status}
        if "xml" in content_type:
            answer["code"] = parse_xml(reply.body)["Error"][0]["Code"][0]
        if "x-amz-delete-marker" in reply.headers:
            answer["headers"] = {"x-amz-delete-marker": reply.headers["x-amz-delete-marker"]}
        return answer
    headers = {k: v for k, v in reply.headers.items() if k not in _VOLATILE_HEADERS}
    if reply.body and ("xml" in content_type or "json" in content_type):
        # A later release may add fields to a document, which changes its length.
        headers.pop("content-length", None)
        headers.pop("transfer-encoding", None)
        document = parse_xml(reply.body) if "xml" in content_type else json.loads(reply.body)
        return {"status": reply.status, "headers": headers, "document": _shorten(document)}
    digest = hashlib.sha256(reply.body).hexdigest()
    return {"status": reply.status, "headers": headers, "sha256": digest}


def _shorten(value):
    """Replace long strings by their hash, to keep the manifest small."""
    if isinstance(value, dict):
        return {name: _shorten(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_shorten(item) for item in value]
    if isinstance(value, str) and len(value) > 1000:
        return f"sha256:{hashlib.sha256(value.encode()).hexdigest()}"
    return value


def parse_xml(data):
    """Convert each element to its text, or to a dict from child names to lists of children."""
    stack = [({}, [])]

    def end(name):
        children, text = stack.pop()
        stack[-1][0].setdefault(name, []).append(children or "".join(text))

    parser = expat.ParserCreate()
    parser.StartElementHandler = lambda name, attributes: stack.append(({}, []))
    parser.CharacterDataHandler = lambda text: stack[-1][1].append(text)
    parser.EndElementHandler = end
    parser.Parse(data, True)
    return stack[0][0]


def differences(recorded, actual, where="", *, is_vault=False):
    """Yield each place where `actual` lacks or changes a recorded value. New fields are allowed.

    In a vault, the date of a current version's lock advances with the clock.
    """
    if isinstance(recorded, dict) and isinstance(actual, dict):
        for name, value in recorded.items():
            if name in actual:
                yield from differences(value, actual[name], f"{where}/{name}", is_vault=is_vault)
            else:
                yield f"{where}/{name} is missing"
    elif isinstance(recorded, list) and isinstance(actual, list) and len(recorded) == len(actual):
        for index, pair in enumerate(zip(recorded, actual, strict=True)):
            yield from differences(*pair, f"{where}/{index}")
    elif recorded != actual and not (
        is_vault and where.endswith("-retain-until-date") and actual > recorded
    ):
        yield f"{where} was {recorded!r} and is now {actual!r}"


def changed_answers(node, manifest):
    """Repeat every request of a manifest, and return how the node's answers differ."""
    return [
        f"{entry['request']}: {difference}"
        for entry in manifest["answers"]
        for difference in differences(
            entry["answer"],
            describe(send(node, manifest["credentials"], entry["request"])),
            is_vault=entry["request"].get("user") == "vault",
        )
    ]


def completion_xml(etags):
    """Return the body of a CompleteMultipartUpload request for parts 1, 2, ..."""
    parts = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        for number, etag in enumerate(etags, 1)
    )
    return f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
