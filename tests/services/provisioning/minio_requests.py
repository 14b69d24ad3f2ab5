"""The requests with which imported users are compared with MinIO's.

minio_iam.json has the files of `mc admin cluster iam export` from MinIO 2025-01-20, with one expiry
moved to 2099. minio_statuses.txt has what `statuses` got from that server after `fill`.
"""

import base64
import hashlib
import io
import json
import re
import zipfile
from contextlib import closing
from pathlib import Path

from tests.support.sigv4 import Client, Signer

HERE = Path(__file__).parent
ROOT = ("rootuser", "rootpassword")
USERS = """alice alice-phone alice-old bob bob-reader carol dave dave-app drop admin rootuser
    root-app root-reader erin"""
_TAGS = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
_ON_FOLDER = {
    "get": ("GET", "{}file"),
    "head": ("HEAD", "{}file"),
    "get-missing": ("GET", "{}missing"),
    "head-missing": ("HEAD", "{}missing"),
    "get-version": ("GET", "{}file", "versionId=null"),
    "list": ("GET", "", "list-type=2&prefix={}"),
    "list-versions": ("GET", "", "prefix={}&versions="),
    "list-uploads": ("GET", "", "prefix={}&uploads="),
    "put": ("PUT", "{}new"),
    "put-if-match": ("PUT", "{}new", "", b"", {"if-match": hashlib.md5().hexdigest()}),
    "put-with-tags": ("PUT", "{}new", "", b"", {"x-amz-tagging": "a=b"}),
    "put-with-acl": ("PUT", "{}new", "", b"", {"x-amz-acl": "private"}),
    "copy-own": ("PUT", "{}new", "", b"", {"x-amz-copy-source": "/homes/alice/file"}),
    "copy-secret": ("PUT", "{}new", "", b"", {"x-amz-copy-source": "/app/secret/file"}),
    "get-tags": ("GET", "{}file", "tagging="),
    "put-tags": ("PUT", "{}file", "tagging=", _TAGS),
    "start-upload": ("POST", "{}large", "uploads="),
    "delete-version": ("DELETE", "{}new", "versionId=null"),
    "delete": ("DELETE", "{}new"),
}
_ON_BUCKET = {
    "head": ("HEAD",),
    "list": ("GET",),
    "location": ("GET", "", "location="),
    "get-policy": ("GET", "", "policy="),
    "get-versioning": ("GET", "", "versioning="),
    "put-tags": ("PUT", "", "tagging=", _TAGS),
    "create": ("PUT",),
    "delete": ("DELETE",),
}
_FOLDERS = ("homes/alice/", "app/data/", "app/secret/", "site/pages/")


def iam_parts():
    return json.loads((HERE / "minio_iam.json").read_text())


def archive(parts, folder="iam-assets"):
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as file:
        for name, part in parts.items():
            file.writestr(f"{folder}/{name}.json", json.dumps(part))
    return content.getvalue()


def client(endpoint, user, secret=None):
    secret = secret or (ROOT[1] if user == ROOT[0] else f"{user}-secret-key")
    return closing(
        Client(endpoint, Signer(endpoint.removeprefix("http://"), user, secret, "us-east-1"))
    )


def make_folders(endpoint):
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    policy = {"Version": "2012-10-17", "Statement": [public | {"Resource": "arn:aws:s3:::site/*"}]}
    with client(endpoint, ROOT[0]) as root:
        for path in _FOLDERS:
            bucket, _, folder = path.partition("/")
            root.call("PUT", bucket)
            assert (
                root.call("PUT", bucket, f"{folder}file", extra={"x-amz-tagging": "a=b"}).status
                == 200
            )
        assert root.call("PUT", "site", "", "policy=", json.dumps(policy).encode()).status == 204


def _send(link, path, method, key="", query="", body=b"", headers=None):
    bucket, _, folder = path.partition("/")
    if body:
        headers = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()}
    query = query.format(folder.replace("/", "%2F"))
    status = link.call(method, bucket, key.format(folder), query, body, headers).status
    link.close()  # MinIO closes some connections without saying so.
    return "ok" if status < 300 else str(status)


def statuses(endpoint):
    """Return one line for each request, with the outcome for each of USERS."""
    requests = [(path, *each) for path in _FOLDERS for each in _ON_FOLDER.items()]
    requests += [(name, *each) for name in ("homes", "app", "site") for each in _ON_BUCKET.items()]
    requests += [
        (b, name, _ON_BUCKET[name]) for b in ("new-one", "zoo") for name in ("create", "delete")
    ]
    rows = {}
    for user in USERS.split():
        with client(endpoint, user) as link:
            listed = link.call("GET", "")
            names = ",".join(re.findall("<Name>(.*?)</Name>", listed.body.decode()))
            rows.setdefault("/:list", []).append(names or "none")
            for path, name, request in requests:
                rows.setdefault(f"{path}:{name}", []).append(_send(link, path, *request))
    return [" ".join([name, *row]) for name, row in rows.items()]
