"""Imports every supported setting, with keys and aliases, from one real node into another."""

from __future__ import annotations

import json
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from tests.clients.conftest import Site, boto_client
from tests.support.process import NodeProcess

DEFAULT = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
RETENTION = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
RULE = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 9}}
SETTINGS = {
    "bucket_versioning": {"VersioningConfiguration": {"Status": "Enabled"}},
    "object_lock_configuration": {
        "ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled", "Rule": RETENTION}
    },
    "bucket_encryption": {"ServerSideEncryptionConfiguration": {"Rules": [DEFAULT]}},
    "bucket_cors": {
        "CORSConfiguration": {"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]}
    },
    "bucket_tagging": {"Tagging": {"TagSet": [{"Key": "a", "Value": "b"}]}},
    "bucket_website": {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "start.html"}}},
    "bucket_lifecycle_configuration": {"LifecycleConfiguration": {"Rules": [RULE]}},
    "bucket_acl": {"ACL": "public-read"},
    "public_access_block": {"PublicAccessBlockConfiguration": {"BlockPublicAcls": True}},
}


@pytest.fixture
def nodes(tmp_path_factory):
    both = [NodeProcess(tmp_path_factory.mktemp("node")) for _ in range(2)]
    try:
        for node in both:
            node.start()
            node.lay_out()
        yield both
    finally:
        for node in both:
            node.kill()


@pytest.mark.timeout(600)
def test_a_bucket_arrives_with_its_settings_keys_and_names(nodes, monkeypatch):
    source, node = nodes
    owner, reader = source.create_key("owner"), source.create_key("reader")
    deny = {"Effect": "Deny", "Principal": {"AWS": reader.access_key}, "Action": "s3:GetObject"}
    policy = json.dumps({"Statement": [deny | {"Resource": "arn:aws:s3:::photos/private"}]})
    settings = SETTINGS | {"bucket_policy": {"Policy": policy}}
    with (
        closing(boto_client(Site(source.endpoint, owner))) as theirs,
        closing(boto_client(Site(node.endpoint, owner))) as ours,
        closing(boto_client(Site(node.endpoint, reader))) as reading,
    ):
        theirs.create_bucket(Bucket="photos")
        for key in ("open", "private"):
            theirs.put_object(Bucket="photos", Key=key, Body=b"content")
        for name, arguments in settings.items():
            getattr(theirs, f"put_{name}")(Bucket="photos", **arguments)
        source.cli("bucket", "allow", "--read", "photos", "--key", "reader")
        source.cli("bucket", "alias", "photos", "pictures")
        source.cli("bucket", "alias", "--local", "reader", "photos", "mine")
        source.cli("bucket", "set-quotas", "photos", "--max-objects", "1")
        source.cli("bucket", "max-retention", "photos", "--years", "1")
        monkeypatch.setenv("SOURCE_ACCESS_KEY_ID", owner.access_key)
        monkeypatch.setenv("SOURCE_SECRET_ACCESS_KEY", owner.secret_key)
        monkeypatch.setenv("SOURCE_ADMIN_TOKEN", "admin-token-of-a-test")
        admin = f"http://127.0.0.1:{source.admin_port}"

        report = node.cli("import", source.endpoint, "--garage-admin", admin)

        assert "2 objects copied" in report and "photos: The bucket is public" in report
        assert "Not taken over" not in report and owner.secret_key not in report
        for name in settings:
            wanted, found = (getattr(s3, f"get_{name}")(Bucket="photos") for s3 in (theirs, ours))
            assert found | {"ResponseMetadata": 0} == wanted | {"ResponseMetadata": 0}, name
        assert "366 days" in node.cli("bucket", "max-retention", "photos")
        head = ours.head_object(Bucket="pictures", Key="open")
        assert head["ServerSideEncryption"] == "AES256" and "ObjectLockMode" not in head
        assert reading.get_object(Bucket="mine", Key="open")["Body"].read() == b"content"
        with pytest.raises(ClientError, match="AccessDenied"):
            reading.get_object(Bucket="mine", Key="private")
        with pytest.raises(ClientError, match=r"(?i)quota"):
            ours.put_object(Bucket="photos", Key="third", Body=b"")
