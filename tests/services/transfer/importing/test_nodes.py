"""Imports between two real nodes, through a proxy that injects faults."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import itertools
import json
import os
import random
import re
import stat
import subprocess
import urllib.request
from datetime import UTC, datetime

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.services.transfer import provider_mocks as mocks
from tests.services.transfer.proxy import (
    ALWAYS,
    FaultyProxy,
    before,
    cut_response,
    disconnect,
    respond,
    rewrite,
    s3_error,
    stall,
)
from tests.support.process import PROGRAM, REGION, NodeProcess
from tests.support.stored_blocks import file_contents, stored_copies
from tests.support.waiting import until_async
from tests.web.admin.checked_calls import CHECKER, of

KEY_ID, SECRET = "GK" + "1" * 24, "5ec2e7" * 10 + "abcd"
NAMES = (f"bucket-{number}" for number in itertools.count())
MIB = 1024 * 1024


def admin(node, operation, body=None, query=""):
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.admin_port}/v2/{operation}{query}",
        None if body is None else json.dumps(body).encode(),
        {"Authorization": "Bearer admin-token-of-a-test"},
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        answer = json.load(response)
    schema = of(operation)["responses"]["200"]["content"]["application/json"]["schema"]
    assert CHECKER.faults(answer, schema, operation) == []
    return answer


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The source and the destination, each with an S3 client as `s3`."""
    with contextlib.ExitStack() as stack:
        pair = [NodeProcess(tmp_path_factory.mktemp(name)) for name in ("source", "destination")]
        for node in pair:
            stack.callback(node.kill)
            node.start()
            node.lay_out()
            admin(node, "ImportKey", {"accessKeyId": KEY_ID, "secretAccessKey": SECRET})
            admin(node, "UpdateKey", {"allow": {"createBucket": True}}, f"?id={KEY_ID}")
            client = boto3.client(
                "s3",
                REGION,
                endpoint_url=node.endpoint,
                aws_access_key_id=KEY_ID,
                aws_secret_access_key=SECRET,
                config=Config(request_checksum_calculation="when_required"),
            )
            node.s3 = stack.enter_context(contextlib.closing(client))
        yield pair


class Move:
    """One bucket on its way from the source to the destination."""

    def __init__(self, nodes, proxy):
        self.source, self.node = nodes
        self.there, self.here = self.source.s3, self.node.s3
        self.proxy = proxy
        self.name = next(NAMES)
        self.bucket = {"Bucket": self.name}
        self.access = {"url": proxy.url, "accessKeyId": KEY_ID, "secretAccessKey": SECRET}
        self.there.create_bucket(**self.bucket)

    def put(self, key, body=b"content", **more):
        return self.there.put_object(**self.bucket, Key=key, Body=body, **more)

    def put_parts(self, key, sizes, **more):
        where = {**self.bucket, "Key": key}
        where["UploadId"] = self.there.create_multipart_upload(**where, **more)["UploadId"]
        parts = []
        for number, size in enumerate(sizes, 1):
            sent = self.there.upload_part(**where, PartNumber=number, Body=noise(size, number))
            parts.append({"PartNumber": number, "ETag": sent["ETag"]})
        self.there.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})

    async def call(self, operation, body=None, query=""):
        return await asyncio.to_thread(admin, self.node, operation, body, query)

    async def start(self, **options):
        return await self.call("StartImport", {**self.access, "buckets": [self.name], **options})

    async def until(self, job, is_reached=lambda job: job["state"] != "running"):
        async def reached():
            now = await self.call("GetImport", query=f"?id={job['id']}")
            if is_reached(now):
                return now
            assert now["state"] == "running", now

        return await until_async(reached, 900)

    async def run(self, **options):
        job = await self.until(await self.start(**options))
        self.allow()
        return job

    def allow(self):
        bucket = admin(self.node, "GetBucketInfo", query=f"?globalAlias={self.name}")["id"]
        everything = dict.fromkeys(("read", "write", "owner"), True)
        body = {"bucketId": bucket, "accessKeyId": KEY_ID, "permissions": everything}
        admin(self.node, "AllowBucketKey", body)
        return bucket

    async def cli(self, *words, secret=SECRET):
        done = await asyncio.to_thread(
            subprocess.run,
            [*PROGRAM, "-c", str(self.node.config), *words],
            env=os.environ | {"SOURCE_ACCESS_KEY_ID": KEY_ID, "SOURCE_SECRET_ACCESS_KEY": secret},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        assert SECRET not in done.stdout + done.stderr
        return done.returncode, done.stdout + done.stderr

    def state(self, s3):
        """Return all that a client can see of the bucket's versions, except their ids."""
        listing = s3.list_object_versions(**self.bucket)
        found = []
        for entry in listing.get("Versions", []):
            where = {**self.bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
            read = s3.get_object(**where)
            read |= {"Body": read["Body"].read(), "Tags": s3.get_object_tagging(**where)["TagSet"]}
            found.append(read | entry)
        found += listing.get("DeleteMarkers", [])
        hidden = ("VersionId", "ResponseMetadata", "Owner")
        return [{name: each[name] for name in each if name not in hidden} for each in found]

    def assert_equal(self):
        assert self.state(self.here) == self.state(self.there)
        assert "Uploads" not in self.here.list_multipart_uploads(**self.bucket)

    def keys_here(self):
        return [each["Key"] for each in self.state(self.here)]


@pytest.fixture
async def move(nodes):
    async with FaultyProxy(nodes[0].s3_port) as proxy:
        move = Move(nodes, proxy)
        yield move
        for job in await move.call("ListImports"):
            if job["state"] == "running":
                await move.call("CancelImport", {"id": job["id"]})


def noise(size, seed=0):
    return random.Random(seed).randbytes(size)


def counted(job, *names):
    return tuple(job["counts"][name] for name in names)


def flip_a_bit(response):
    response.body = bytes([response.body[0] ^ 1]) + response.body[1:]


async def test_everything_is_kept_despite_faults_and_a_second_run_copies_only_changes(move):
    headers = {"ContentType": "text/x", "CacheControl": "max-age=5", "ContentEncoding": "gzip"}
    for key in ("a b+c%20?#&.txt", "é/日本", "folder/", "a//b/../c"):
        move.put(key, **headers, Metadata={"mtime": "1.5"}, Tagging="k=v&x=y%20z")
    move.put("empty", b"")
    move.put("blocks", noise(2 * MIB))
    move.put_parts("parts", [5 * MIB + 1, 5 * MIB, 7], Metadata={"m": "1"}, Tagging="k=v")
    inject = move.proxy.inject
    inject(s3_error(503, "SlowDown"), target="list-type")
    inject(s3_error(500, "InternalError"), target="/empty", times=3)
    inject(disconnect, target="/folder/", times=2)
    inject(cut_response(100_000), target="/blocks", times=2)
    inject(rewrite(flip_a_bit), target="a%20b")
    status, text = await move.cli("import", f"{move.proxy.url}/{move.name}/")
    assert status == 0 and "7 objects copied" in text and "bucket allow" in text, text
    assert all(rule.hits == rule.times for rule in move.proxy.rules)
    move.allow()
    move.assert_equal()
    first = move.here.head_object(**move.bucket, Key="parts", PartNumber=1)
    assert (first["PartsCount"], first["ContentLength"]) == (3, 5 * MIB + 1)

    move.put("empty", b"no longer")
    move.put("new")
    move.proxy.requests.clear()
    assert counted(await move.run(), "copied", "unchanged", "total") == (2, 6, 8)
    assert move.proxy.count("GET", f"/{move.name}/") == 2
    tagging = {"TagSet": [{"Key": "later", "Value": "1"}]}
    move.there.put_object_tagging(**move.bucket, Key="blocks", Tagging=tagging)
    assert counted(await move.run(recheck=True), "copied", "copiedBytes") == (1, 0)
    move.assert_equal()


async def test_overwrite_keeps_what_happened_after_its_start_and_before_a_kill(move):
    await move.run()
    for key in ("deleted", "slow-edited", "slow-old"):
        move.put(key)
        move.here.put_object(**move.bucket, Key=key, Body=b"old")
    move.proxy.inject(stall, method="GET", target="/slow", times=ALWAYS)
    job = await move.until(await move.start(overwrite=True), lambda job: job["counts"]["copied"])
    move.here.delete_object(**move.bucket, Key="deleted")
    move.here.put_object(**move.bucket, Key="slow-edited", Body=b"later")
    await asyncio.to_thread(move.node.kill)
    move.proxy.heal()
    await asyncio.to_thread(move.node.start)
    assert {each["key"] for each in (await move.until(job))["causes"]} == {"deleted", "slow-edited"}
    found = {k: move.here.get_object(**move.bucket, Key=k)["Body"].read() for k in move.keys_here()}
    assert found == {"slow-edited": b"later", "slow-old": b"content"}


async def test_damaged_and_denied_objects_are_reported_and_a_later_run_copies_them(move):
    for key in ("damaged", "denied", "fine", "unfound"):
        move.put(key, noise(10_000))
    move.put_parts("parts", [5 * MIB, 1])
    move.proxy.inject(rewrite(flip_a_bit), method="GET", target="/damaged|/parts", times=ALWAYS)
    move.proxy.inject(s3_error(403, "AccessDenied"), target="/denied", times=ALWAYS)
    move.proxy.inject(s3_error(404, "NoSuchKey"), target="/unfound", times=ALWAYS)
    status, text = await move.cli("import", move.proxy.url, "--bucket", move.name)
    assert status == 1 and "4 objects could not be copied" in text
    causes = {"damaged": "not match", "parts": "not match", "denied": "denies", "unfound": "lists"}
    assert all(re.search(f"/{key}: .*{cause}", text) for key, cause in causes.items()), text
    move.allow()
    assert move.keys_here() == ["fine"]
    move.proxy.heal()
    assert (await move.run())["complete"]
    move.assert_equal()


@pytest.mark.parametrize("versions", [False, True])
async def test_an_object_whose_blocks_are_missing_here_is_not_unchanged(move, versions):
    if versions:
        enabled = {"Status": "Enabled"}
        move.there.put_bucket_versioning(**move.bucket, VersioningConfiguration=enabled)
    old, new, own = (os.urandom(10_000) for _ in range(3))
    move.put("lost", old)
    move.put("lost", new)
    move.put("whole", os.urandom(10_000))
    await move.run(versions=versions)
    move.here.put_object(**move.bucket, Key="own", Body=own)
    move.put("own", own)
    for _, stored in list(stored_copies(move.node.config.parent / "data")):
        if stored.read() in (old if versions else new, own):
            stored.damage()
    for each in move.here.list_object_versions(**move.bucket)["Versions"]:
        with contextlib.suppress(ClientError):  # A read finds the damage, as the scrub would.
            move.here.get_object(**move.bucket, Key=each["Key"], VersionId=each["VersionId"])
    job = await move.run(versions=versions)
    assert counted(job, "copied", "unchanged", "conflicts") == (1, 1, 1) and not job["complete"]
    assert "can't be read" in job["failures"][0]["message"]
    assert (await move.run(versions=versions, overwrite=True))["complete"]
    found = move.here.list_object_versions(**move.bucket, Prefix="lost")["Versions"]
    read = (
        move.here.get_object(**move.bucket, Key="lost", VersionId=v["VersionId"]) for v in found
    )
    assert [each["Body"].read() for each in read] == [new, old][: 1 + versions]
    assert move.here.get_object(**move.bucket, Key="own")["Body"].read() == own


@pytest.mark.parametrize("is_length_right", [False, True])
async def test_a_listing_that_is_cut_off_is_not_taken_for_its_end(move, is_length_right):
    def cut(response):
        response.set_body(response.body[: response.body.find(b"</Contents>") + len("</Contents>")])

    for key in "abc":
        move.put(key)
    fault = rewrite(cut) if is_length_right else cut_response(400)
    rule = move.proxy.inject(fault, method="GET", target="max-keys=1000", times=2)
    assert (await move.run())["complete"]
    assert rule.hits == 2 and move.keys_here() == list("abc")


async def test_objects_that_change_at_the_source_are_never_mixed(move):
    move.put("replaced", noise(300_000))
    move.put("deleted")

    async def replace():
        move.put("replaced", noise(300_000, seed=1))

    async def delete():
        move.there.delete_object(**move.bucket, Key="deleted")

    move.proxy.inject(cut_response(100_000), target="/replaced")
    move.proxy.inject(before(replace), target="/replaced")
    move.proxy.inject(before(delete), target="/deleted")
    job = await move.run()
    assert (job["error"], job["failures"]) == (None, [])
    assert counted(job, "copied", "gone") == (1, 1)
    assert [each["Body"] for each in move.state(move.here)] == [noise(300_000, seed=1)]


async def test_what_clients_wrote_here_is_kept_even_during_the_copy(move):
    move.put("edited")
    await move.run()
    move.put("edited", b"newer there")
    move.put("racing")

    async def write_here(key="racing"):
        move.here.put_object(**move.bucket, Key=key, Body=b"ours")

    await write_here("edited")
    move.proxy.inject(before(write_here), target="/racing")
    job = await move.run()
    assert not job["complete"] and counted(job, "copied", "conflicts") == (0, 2)
    assert [each["Body"] for each in move.state(move.here)] == [b"ours", b"ours"]
    assert (await move.run(overwrite=True))["complete"]
    move.assert_equal()


async def test_versions_markers_and_locks_arrive_in_order(move):
    move.there.put_bucket_versioning(**move.bucket, VersioningConfiguration={"Status": "Enabled"})
    lock = {"ObjectLockEnabled": "Enabled"}
    move.there.put_object_lock_configuration(**move.bucket, ObjectLockConfiguration=lock)
    for key, body in ("k1", "k2", "k-", "k3", "d1", "d-"):
        if body == "-":
            move.there.delete_object(**move.bucket, Key=key)
        else:
            move.put(key, body.encode(), Tagging=f"n={body}")
    move.put(
        "held",
        ChecksumAlgorithm="CRC32",
        ObjectLockMode="GOVERNANCE",
        ObjectLockRetainUntilDate=datetime(2100, 1, 1, tzinfo=UTC),
        ObjectLockLegalHoldStatus="ON",
    )
    job = await move.run()
    assert move.keys_here() == ["held", "k"] and "--versions" in str(job["buckets"])
    assert (await move.run(versions=True))["complete"]

    def without_checksums(s3):
        return [{n: v for n, v in e.items() if "Checksum" not in n} for e in move.state(s3)]

    assert without_checksums(move.here) == without_checksums(move.there)
    assert counted(await move.run(versions=True), "copied", "unchanged") == (0, 3)
    move.here.put_object(**move.bucket, Key="k", Body=b"written after the import")
    assert move.here.get_object(**move.bucket, Key="k")["Body"].read().startswith(b"written")
    move.put("zzz")

    async def write_here():
        move.here.put_object(**move.bucket, Key="zzz", Body=b"ours")

    move.put("zzzz")
    move.proxy.inject(before(write_here), target=r"/zzz\?")
    move.proxy.inject(s3_error(412, "PreconditionFailed"), target="/zzzz")
    assert counted(await move.run(versions=True), "conflicts", "copied") == (2, 1)


async def test_the_quota_and_the_default_encryption_apply(move):
    move.here.create_bucket(**move.bucket)
    bucket = move.allow()
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    move.here.put_bucket_encryption(
        **move.bucket, ServerSideEncryptionConfiguration={"Rules": [rule]}
    )
    move.put_parts("parts", [5 * MIB, 1])
    admin(move.node, "UpdateBucket", {"quotas": {"maxSize": MIB}}, f"?id={bucket}")
    job = await move.run()
    assert job["state"] == "failed" and "quota" in job["error"] and not move.keys_here()
    admin(move.node, "UpdateBucket", {"quotas": {"maxSize": 9 * MIB}}, f"?id={bucket}")
    move.put("small")
    assert (await move.run())["complete"]
    encrypted = [each | {"ServerSideEncryption": "AES256"} for each in move.state(move.there)]
    assert move.state(move.here) == encrypted


async def test_a_source_with_another_order_odd_etags_and_neither_part_sizes_nor_ranges(move):
    for key in "abcd":
        move.put(key, key.encode())
    move.put_parts("parts", [5 * MIB, 1])
    odd = move.there.head_object(**move.bucket, Key="a")["ETag"].strip('"').encode()

    def reverse(response):
        entries = re.findall(rb"<Contents>.*?</Contents>", response.body)
        body = response.body.replace(b"".join(entries), b"".join(entries[::-1] + entries[:1]))
        response.set_body(body.replace(odd, b""))

    move.proxy.inject(rewrite(reverse), target="list-type", times=ALWAYS)
    move.proxy.inject(s3_error(501, "NotImplemented"), target="partNumber", times=ALWAYS)
    whole = move.there.get_object(**move.bucket, Key="parts")["Body"].read()

    def ignore_range(response):
        response.line = "HTTP/1.1 200 OK"
        response.set_header("content-range", None)
        response.set_body(whole)

    move.proxy.inject(cut_response(MIB + 1), target="/parts")
    move.proxy.inject(rewrite(ignore_range), target="/parts", times=ALWAYS)
    job = await move.run()
    assert job["complete"] and sorted(note["key"] for note in job["notes"]) == ["a", "parts"]
    move.assert_equal()
    assert counted(await move.run(), "copied", "unchanged") == (0, 5)


@pytest.mark.parametrize("end", ["kill", "stop"])
async def test_an_import_resumes_after_a_restart(move, end):
    move.put("first")
    move.put_parts("parts", [5 * MIB, 1])
    reached = asyncio.Event()

    async def arrive():
        reached.set()

    move.proxy.inject(rewrite(lambda response: None), method="GET", target="/parts")
    move.proxy.inject(before(arrive, stall), method="GET", target="/parts", times=ALWAYS)
    job = await move.until(await move.start(), lambda job: job["counts"]["copied"] == 1)
    await reached.wait()
    saved = move.node.directory / "meta/imports"
    assert stat.S_IMODE((saved / "credentials.json").stat().st_mode) == 0o600
    assert (await move.start())["id"] == job["id"]
    await asyncio.to_thread(getattr(move.node, end))
    move.proxy.heal()
    await asyncio.to_thread(move.node.start)
    job = await move.until(job)
    assert job["complete"] and job["counts"]["done"] == 2
    assert move.proxy.count("GET", "/first") == 1
    move.allow()
    move.assert_equal()
    texts = [move.node.log.read_bytes(), *file_contents(saved).values()]
    assert not any(SECRET.encode() in text for text in texts)


async def test_canceling_leaves_no_partial_object_and_no_credentials(move):
    move.put("slow", noise(2 * MIB))
    move.proxy.inject(cut_response(MIB + 5, then_stall=True), target="/slow")
    move.proxy.inject(stall, target="/slow", times=ALWAYS)
    assert (await move.cli("import", move.proxy.url, "--bucket", move.name, "--detach"))[0] == 0
    job = (await move.call("ListImports"))[0]
    await move.until(job, lambda job: job["counts"]["doneBytes"] > MIB and job["counts"]["total"])
    status, text = await move.cli("import", move.proxy.url, "--bucket", move.name, "--versions")
    assert status == 1 and "already importing" in text
    assert "0 of 1 object" in (await move.cli("import-status", "--list"))[1]
    assert (await move.cli("import-status", "--cancel"))[0] == 0
    status, text = await move.cli("import-status", job["id"][:8])
    assert status == 1 and "canceled" in text
    move.allow()
    assert not move.keys_here()
    assert not (move.node.directory / "meta/imports/credentials.json").exists()


async def test_an_unusable_source_is_named_and_nothing_changes(move):
    typed = move.access | {"url": f"127.0.0.1:{move.source.s3_port}"}
    found = await move.call("ListImportSourceBuckets", typed)
    assert found["url"] == move.source.endpoint and move.name in found["buckets"]
    earlier = await move.call("ListImports"), await move.call("ListBuckets")
    for words, secret, cause in (
        ([move.proxy.url], "", "SOURCE_SECRET_ACCESS_KEY"),
        ([move.proxy.url], "wrong", "does not accept the access key"),
        ([move.proxy.url, "--bucket", move.name, "--bucket", "nope"], SECRET, "no such bucket"),
    ):
        status, text = await move.cli("import", *words, secret=secret)
        assert status == 1 and cause in text, text
    assert (await move.call("ListImports"), await move.call("ListBuckets")) == earlier


async def test_an_import_from_a_provider_with_temporary_credentials(move, monkeypatch):
    packed = gzip.compress(b"text" * 99)
    move.put("packed", packed, ContentEncoding="gzip")
    move.put("cold")
    default = (
        b"<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
        b"<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>"
        b"<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>"
        b"</Rule></ServerSideEncryptionConfiguration>"
    )
    move.proxy.inject(respond(200, default), target="encryption", times=ALWAYS)
    move.proxy.inject(s3_error(403, "InvalidObjectState"), target="/cold")
    move.proxy.inject(mocks.recoding(unpacks=True, compresses=True), target="/packed", times=ALWAYS)
    move.proxy.inject(mocks.session("T0k3n/+="), times=ALWAYS)
    monkeypatch.setenv("SOURCE_SESSION_TOKEN", "T0k3n/+=\n")
    code, output = await move.cli("import", move.proxy.url, "--bucket", move.name)
    assert code == 1 and "T0k3n" not in output
    assert all(each in output for each in ("restore-object", "SSE-C", "recovery-kit")), output
    assert (await move.run(sessionToken="T0k3n/+="))["complete"]
    copy = move.state(move.here)[1]
    assert (copy["Body"], copy["ServerSideEncryption"]) == (packed, "AES256")


async def test_the_report_names_what_changed_and_what_was_left(move):
    move.put("plain")
    move.put("checksum", ChecksumAlgorithm="SHA256")
    move.put("encrypted", ServerSideEncryption="AES256")
    move.put("tier")
    move.put_parts("parts", [10], ChecksumAlgorithm="CRC64NVME")
    move.there.put_bucket_versioning(**move.bucket, VersioningConfiguration={"Status": "Enabled"})
    move.put("versioned")
    move.there.create_multipart_upload(**move.bucket, Key="unfinished")
    tiered = rewrite(lambda response: response.set_header("x-amz-storage-class", "WARM"))
    move.proxy.inject(tiered, target="/tier")
    job = await move.run()
    expected = {"checksum": 2, "not encrypted here": 1, "storage-class": 1, "version id": 1}
    found = {part: n["count"] for part in expected for n in job["notes"] if part in n["message"]}
    assert found == expected and len(job["notes"]) == len(expected)
    assert "unfinished multipart uploads" in str(job["buckets"][0]["settings"])


async def test_a_source_that_refuses_to_tell_checksums_is_copied(move):
    move.put("only")
    move.proxy.inject(s3_error(400, "InvalidArgument"), target="/only")
    assert (await move.run())["complete"]


async def test_a_lasting_failure_gets_a_remedy_instead_of_the_advice_to_retry(move):
    move.put("denied")
    move.put("secret", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
    move.put("/form")
    move.proxy.inject(s3_error(403, "AccessDenied"), target="/denied", times=ALWAYS)
    of_another_key = rewrite(lambda response: response.set_header("etag", f'"{"0" * 32}"'))
    move.proxy.inject(of_another_key, target="//form", times=ALWAYS)
    status, report = await move.cli("import", move.proxy.url, "--bucket", move.name)
    assert status == 1 and "same import again" not in report
    for part in ("a key that may read", "client that has its key", "without that slash"):
        assert part in report


async def test_the_owner_sees_and_switches_the_compatibility_settings(move):
    move.here.create_bucket(**move.bucket)
    command = ("bucket", "compatibility", move.name, "--any-origin")
    status, text = await move.cli(*command, "maybe", "--ignore-leading-slash", "on")
    assert status == 1 and "on or off" in text
    _, text = await move.cli(*command, "ON", "--anonymous-policy", "on")
    assert [line.split()[-1] for line in text.splitlines()] == ["on", "off", "on"]
