"""Tests on a default node that SSE-S3 content reaches no disk, and that exports decrypt it."""

import json
import shutil

from garage_lite.config import CLUSTER_KEYS_NAME
from garage_lite.core.model.file_paths import STATE_DIRECTORY
from garage_lite.services.export.folder import MANIFEST
from tests.cli.export.running_node import export, running  # noqa: F401
from tests.release.dataset import MIB, noise
from tests.services.export.folders import contents
from tests.support.stored_blocks import file_contents

SECRET, PUBLIC = noise("secret", 24).hex().encode(), noise("public", 24).hex().encode()
SSE = {"ServerSideEncryption": "AES256"}


def marked(marker, size):
    """Return incompressible content, in which a search of the disks would find the marker."""
    filler = noise(f"filler of {size}", size // 2)
    return filler + marker + noise(f"end of {size}", size // 2)


def holders(directory, marker):
    return [str(path) for path, content in file_contents(directory).items() if marker in content]


def write_in_every_way(s3, bucket, marker, options):
    """Write objects in every way that S3 offers, and return their contents."""
    objects = {"inline": marked(marker, 2000), "blocks": marked(marker, MIB + 5000)}
    for key, content in objects.items():
        s3.put_object(Bucket=bucket, Key=key, Body=content, **options)
        s3.copy_object(Bucket=bucket, Key=f"{key}.copy", CopySource=f"{bucket}/{key}", **options)
    objects |= {f"{key}.copy": content for key, content in objects.items()}
    for key in ("parts", "copied part", "unfinished"):
        upload = {"Bucket": bucket, "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload, **options)["UploadId"]
        if key == "copied part":
            part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=f"{bucket}/blocks")
            etag = part["CopyPartResult"]["ETag"]
        else:
            etag = s3.upload_part(**upload, PartNumber=1, Body=objects["blocks"])["ETag"]
        if key != "unfinished":
            parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
            s3.complete_multipart_upload(**upload, MultipartUpload=parts)
            objects[key] = objects["blocks"]
    return objects


def test_a_marker_in_encrypted_content_reaches_no_disk(running, tmp_path):  # noqa: F811
    node, s3 = running
    write_in_every_way(s3, "photos", SECRET, SSE)
    node.cli("bucket", "encryption", "--new-buckets", "--enable")
    s3.create_bucket(Bucket="by-s3")
    node.cli("bucket", "create", "by-command")
    assert "SSE-S3" in node.cli("bucket", "info", "by-command")
    write_in_every_way(s3, "by-s3", SECRET, {})
    # The same search must find unencrypted content in each kind of file.
    s3.put_object(Bucket="photos", Key="plain inline", Body=marked(PUBLIC, 2000))
    s3.put_object(Bucket="photos", Key="plain blocks", Body=marked(PUBLIC, MIB))
    assert holders(tmp_path, SECRET) == []
    assert any("/log-" in path for path in holders(tmp_path, PUBLIC))
    assert holders(tmp_path / "data", PUBLIC)

    node.cli("meta", "compact")
    node.cli("meta", "snapshot")
    node.stop()
    assert holders(tmp_path, SECRET) == []
    tables = [path for path in holders(tmp_path, PUBLIC) if "/segment-" in path]
    assert {"/snapshots/" in path for path in tables} == {True, False}


def test_exports_decrypt_with_the_cluster_key(running, tmp_path):  # noqa: F811
    node, s3 = running
    node.cli("bucket", "encryption", "photos", "--enable")
    objects = write_in_every_way(s3, "photos", SECRET, {})
    assert export(node, "photos", tmp_path / "online")[0] == 0
    node.stop()
    assert export(node, "photos", tmp_path / "offline")[0] == 0
    assert contents(tmp_path / "online") == contents(tmp_path / "offline") == objects
    manifest = (tmp_path / "offline" / STATE_DIRECTORY / MANIFEST).read_text()
    assert json.loads(manifest.splitlines()[0])["settings"]["encryption"] == "AES256"

    shutil.move(tmp_path / "meta" / CLUSTER_KEYS_NAME, tmp_path / "keys")
    code, output = export(node, "photos", tmp_path / "later")
    assert code == 1 and output.count("with --cluster-key-file") == len(objects)
    code, output = export(node, "photos", tmp_path / "later", "--cluster-key-file", tmp_path / "no")
    assert code == 1 and "holds no cluster key" in output
    assert (
        export(node, "photos", tmp_path / "later", "--cluster-key-file", tmp_path / "keys")[0] == 0
    )
    assert contents(tmp_path / "later") == objects
