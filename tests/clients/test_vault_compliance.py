"""A stolen key fills a vault in compliance mode, and the owner restores it without freeing any
space."""

from __future__ import annotations

import time
from contextlib import closing
from datetime import UTC, datetime

import pytest

from tests.clients.conftest import Site, boto_client, content, files_of
from tests.clients.vault import follow, site  # noqa: F401
from tests.durability.hostile_key import MIB, HostileKey
from tests.durability.small_nodes import nodes_on_small_disks
from tests.support.node_fixtures import running_node  # noqa: F401
from tests.support.requirements import require_programs
from tests.support.waiting import until

pytestmark = [pytest.mark.clients, pytest.mark.timeout(400)]

VAULT = "garage-lite bucket vault backups --mode compliance --yes"
FILES = {"empty": b"", "inline": b"small", "blocks": content(3 * MIB, 1)}
PARTS = [content(5 * MIB + 7, 2), content(MIB + 3, 3)]


def fill_vault(s3):
    for name, data in FILES.items():
        s3.put_object(Bucket="backups", Key=name, Body=data)
    where = {"Bucket": "backups", "Key": "parts"}
    where["UploadId"] = s3.create_multipart_upload(**where)["UploadId"]
    parts = [
        {
            "PartNumber": number,
            "ETag": s3.upload_part(**where, PartNumber=number, Body=data)["ETag"],
        }
        for number, data in enumerate(PARTS, 1)
    ]
    s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})
    return {**FILES, "parts": b"".join(PARTS)}


@pytest.mark.parametrize(
    ("count", "bound"),
    [(1, ""), (2, ""), (1, "bucket set-quotas backups --max-size 20M"), (1, "node limit 20M")],
    ids=["disk", "cluster", "quota", "limit"],
)
def test_a_full_encrypted_vault_is_restored(tmp_path, count, bound):
    with nodes_on_small_disks(tmp_path, count, mib=100) as cluster:
        node = cluster.nodes[0]
        key = follow(node, VAULT)
        node.cli("bucket", "encryption", "backups", "--enable")
        if bound:
            node.cli(*bound.split())
        with closing(boto_client(Site(node.endpoint, key))) as s3:
            good = fill_vault(s3)
            before = datetime.now(UTC).isoformat()
            time.sleep(0.01)
            for name in good:
                s3.put_object(Bucket="backups", Key=name, Body=b"junk")
        with closing(HostileKey(node.endpoint, key, "backups")) as thief:
            for size in (4 * MIB, 200_000):
                thief.repeat(lambda size=size: thief.put(size))

            def stays_full():  # A node gets some room back when it removes the refused uploads.
                thief.repeat(lambda: thief.put(3000))
                return thief.put(3000).status in (403, 503)

            until(stays_full, 300)

        node.cli("key", "delete", "--yes", key.access_key)
        node.cli("bucket", "restore", "backups", "--to", before, "--yes", timeout=300)
        key = follow(node, VAULT)
        # A refused write may be on the other node alone, where the restore could not see it.
        with closing(boto_client(Site(node.endpoint, key))) as s3:
            listed = [one["Key"] for one in s3.list_objects_v2(Bucket="backups")["Contents"]]
        with closing(boto_client(Site(cluster.nodes[-1].endpoint, key))) as s3:
            found = {one: s3.get_object(Bucket="backups", Key=one)["Body"].read() for one in listed}
        assert found == good


def test_rclone_downloads_the_earlier_state_with_a_vault_key(site, run, tmp_path):  # noqa: F811
    require_programs("rclone")
    with closing(boto_client(site)) as s3:
        s3.put_object(Bucket="backups", Key="file", Body=b"good")
        before = datetime.now(UTC).isoformat()
        time.sleep(0.01)
        for name in ("file", "more"):
            s3.put_object(Bucket="backups", Key=name, Body=b"junk")
    settings = {
        "RCLONE_S3_PROVIDER": "Other",
        "RCLONE_S3_ENDPOINT": site.endpoint,
        "RCLONE_S3_REGION": "garage",
        "RCLONE_S3_ACCESS_KEY_ID": site.key.access_key,
        "RCLONE_S3_SECRET_ACCESS_KEY": site.key.secret_key,
    }
    run("rclone", "copy", "--s3-version-at", before, ":s3:backups", tmp_path / "copy", **settings)
    assert files_of(tmp_path / "copy") == {"file": b"good"}
