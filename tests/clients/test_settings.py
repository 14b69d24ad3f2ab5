"""Tests bucket configuration with boto3: CORS, lifecycle rules, POST forms and client probes."""

from __future__ import annotations

import base64
import hashlib
import itertools
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from email.message import Message
from typing import Any, NamedTuple

import pytest
from botocore.exceptions import ClientError

from tests.clients.conftest import Site, boto_client

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

PAGE = "https://page.example"
BOUNDARY = "----boundary-of-a-form"


class Got(NamedTuple):
    status: int
    headers: Message
    body: bytes


class _NoRedirect(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_: Any) -> None:
        return None


def send(method: str, url: str, headers: Mapping[str, str], body: bytes | None = None) -> Got:
    """Send a request as a browser would, without following redirects."""
    request = urllib.request.Request(url, body, dict(headers), method=method)
    try:
        with urllib.request.build_opener(_NoRedirect).open(request, timeout=30) as answer:
            return Got(answer.status, answer.headers, answer.read())
    except urllib.error.HTTPError as answer:
        with answer:
            return Got(answer.code, answer.headers, answer.read())


def send_form(url: str, fields: Mapping[str, str], content: bytes) -> Got:
    parts = [*fields.items(), ('file"; filename="naïve.txt', content.decode())]
    body = "".join(
        f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in parts
    )
    headers = {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}", "Origin": PAGE}
    return send("POST", url, headers, f"{body}--{BOUNDARY}--\r\n".encode())


def code_of(caught: pytest.ExceptionInfo[ClientError]) -> str:
    response: Any = caught.value.response
    return str(response["Error"]["Code"])


@pytest.fixture
def client(site: Site) -> Iterator[Any]:
    made = boto_client(site)
    yield made
    made.close()


def test_cors_rules_and_what_browsers_see(client: Any, bucket: str) -> None:
    rule = {
        "ID": "pages",
        "AllowedOrigins": ["https://*.example"],
        "AllowedMethods": ["GET", "PUT"],
        "AllowedHeaders": ["*"],
        "ExposeHeaders": ["ETag"],
        "MaxAgeSeconds": 600,
    }
    with pytest.raises(ClientError) as caught:
        client.get_bucket_cors(Bucket=bucket)
    assert code_of(caught) == "NoSuchCORSConfiguration"
    client.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    assert client.get_bucket_cors(Bucket=bucket)["CORSRules"] == [rule]
    client.put_object(Bucket=bucket, Key="k", Body=b"x")
    url = client.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"})
    asked = {
        "Origin": PAGE,
        "Access-Control-Request-Method": "GET",
        "Access-Control-Request-Headers": "range",
    }
    allowed = send("OPTIONS", url, asked)
    assert (allowed.status, allowed.headers["Access-Control-Allow-Origin"]) == (200, PAGE)
    assert allowed.headers["Access-Control-Allow-Headers"] == "range"
    assert send("OPTIONS", url, asked | {"Origin": "https://evil"}).status == 403
    got = send("GET", url, {"Origin": PAGE})
    assert (got.body, got.headers["Access-Control-Expose-Headers"]) == (b"x", "ETag")
    broken = send("GET", url + "0", {"Origin": PAGE})
    assert (broken.status, broken.headers["Access-Control-Allow-Origin"]) == (403, PAGE)
    client.delete_bucket_cors(Bucket=bucket)
    assert send("OPTIONS", url, asked).status == 403


def test_lifecycle_rules(client: Any, bucket: str) -> None:
    rules = [
        {"ID": "old", "Prefix": "logs/", "Status": "Enabled", "Expiration": {"Days": 3}},
        {
            "ID": "new",
            "Filter": {"And": {"Prefix": "a/", "ObjectSizeGreaterThan": 5}},
            "Status": "Disabled",
            "NoncurrentVersionExpiration": {"NoncurrentDays": 2, "NewerNoncurrentVersions": 1},
        },
        {
            "ID": "uploads",
            "Filter": {"Prefix": ""},
            "Status": "Enabled",
            "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7},
        },
    ]
    set_rules = {"Bucket": bucket, "LifecycleConfiguration": {"Rules": rules}}
    client.put_bucket_lifecycle_configuration(**set_rules)
    assert client.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules
    put = client.put_object(Bucket=bucket, Key="logs/1", Body=b"x")
    assert 'rule-id="old"' in put["Expiration"]
    assert client.head_object(Bucket=bucket, Key="logs/1")["Expiration"] == put["Expiration"]
    client.delete_bucket_lifecycle(Bucket=bucket)
    with pytest.raises(ClientError) as caught:
        client.get_bucket_lifecycle_configuration(Bucket=bucket)
    assert code_of(caught) == "NoSuchLifecycleConfiguration"


@pytest.mark.parametrize("old", [False, True])
def test_a_form_made_by_boto3(client: Any, site: Site, bucket: str, old: bool) -> None:
    """POST forms work with SigV4 and with SigV2, which boto3 uses by default."""
    signer = boto_client(site, signature_version="s3" if old else "s3v4")
    made = signer.generate_presigned_post(
        bucket,
        "in/${filename}",
        Fields={"success_action_status": "201", "x-amz-meta-a": "b"},
        Conditions=[
            {"success_action_status": "201"},
            {"x-amz-meta-a": "b"},
            ["content-length-range", 1, 10_000],
        ],
    )
    stored = send_form(made["url"], made["fields"], b"from a form")
    assert (stored.status, b"<Key>in/na\xc3\xafve.txt</Key>" in stored.body) == (201, True)
    got = client.get_object(Bucket=bucket, Key="in/naïve.txt")
    with got["Body"] as body:
        assert body.read() == b"from a form"
    assert got["Metadata"] == {"a": "b"}
    assert send_form(made["url"], made["fields"], b"").status == 400
    assert send_form(made["url"], made["fields"] | {"key": "elsewhere"}, b"x").status == 403
    signer.close()


def test_a_form_with_a_checksum_and_a_customers_key(client: Any, bucket: str) -> None:
    secret = b"k" * 32
    prefix = "x-amz-server-side-encryption-customer-"
    fields = {
        "x-amz-checksum-sha256": base64.b64encode(hashlib.sha256(b"x").digest()).decode(),
        f"{prefix}algorithm": "AES256",
        f"{prefix}key": base64.b64encode(secret).decode(),
        f"{prefix}key-MD5": base64.b64encode(hashlib.md5(secret).digest()).decode(),
    }
    conditions = [{name: value} for name, value in fields.items()]
    made = client.generate_presigned_post(bucket, "k", Fields=fields, Conditions=conditions)
    assert send_form(made["url"], made["fields"], b"y").status == 400
    assert send_form(made["url"], made["fields"], b"x").status == 204
    with pytest.raises(ClientError):
        client.get_object(Bucket=bucket, Key="k")
    got = client.get_object(
        Bucket=bucket, Key="k", SSECustomerAlgorithm="AES256", SSECustomerKey=secret
    )
    with got["Body"] as body:
        assert body.read() == b"x"


def test_what_clients_probe_before_they_begin(client: Any, bucket: str) -> None:
    """Probes by Cyberduck, Nextcloud and Terraform get a "not configured" error or a default."""
    absent = {
        "get_bucket_policy": "NoSuchBucketPolicy",
        "get_bucket_tagging": "NoSuchTagSet",
        "get_bucket_encryption": "ServerSideEncryptionConfigurationNotFoundError",
        "get_bucket_replication": "ReplicationConfigurationNotFoundError",
        "get_bucket_ownership_controls": "OwnershipControlsNotFoundError",
        "get_public_access_block": "NoSuchPublicAccessBlockConfiguration",
        "get_object_lock_configuration": "ObjectLockConfigurationNotFoundError",
        "get_bucket_website": "NoSuchWebsiteConfiguration",
    }
    for verb, code in absent.items():
        with pytest.raises(ClientError) as caught:
            getattr(client, verb)(Bucket=bucket)
        assert code_of(caught) == code
    defaults = itertools.chain(
        ("get_bucket_logging", "get_bucket_accelerate_configuration"),
        ("get_bucket_notification_configuration", "list_bucket_metrics_configurations"),
    )
    for verb in defaults:
        answer = getattr(client, verb)(Bucket=bucket)
        assert answer["ResponseMetadata"]["HTTPStatusCode"] == 200
    assert client.get_bucket_request_payment(Bucket=bucket)["Payer"] == "BucketOwner"
    client.put_object(Bucket=bucket, Key="k", Body=b"x")
    assert client.get_object_tagging(Bucket=bucket, Key="k")["TagSet"] == []
