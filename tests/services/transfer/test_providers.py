"""Import, mirror and backup against mocks of storage providers."""

import gzip
from base64 import b64encode
from dataclasses import replace
from types import SimpleNamespace

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import SECRETS_NAME, ScheduleOptions
from garage_lite.core.limits import GIB, MIB
from garage_lite.core.records import pack
from garage_lite.services.backup.backends.s3 import open_s3
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.secret_file import SecretFile, Secrets
from garage_lite.services.transfer.client.endpoint import Endpoint, split_url
from garage_lite.services.transfer.client.providers import PROVIDERS
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine.interfaces import Entry, ObjectError, TemporaryError
from garage_lite.services.transfer.importing.source import Clients, RemoteSource
from garage_lite.services.transfer.importing.writer import EtagCheck
from garage_lite.services.transfer.mirror.destination import part_spans
from tests.services.backup.destinations.backups import ME
from tests.services.transfer import provider_mocks as mocks
from tests.services.transfer.mirror_pair import contents, p
from tests.services.transfer.provider_mocks import Regional, loopback_names
from tests.services.transfer.proxy import ALWAYS, respond, s3_error

__all__ = ["loopback_names", "p"]

FRANKFURT, GOOGLE = "s3.eu-central-1.amazonaws.com", "storage.googleapis.com"
R2 = "0" * 32 + ".eu.r2.cloudflarestorage.com"
UNKNOWN = "s3.example.test"
TO_VIRGINIA = s3_error(301, "PermanentRedirect", {"x-amz-bucket-region": "us-east-1"})
TO_TEXAS = s3_error(
    307, "TemporaryRedirect", {"location": "https://s3.us-central-1.wasabisys.com/dst"}
)


def at(p, host, **changes):
    return replace(p.settings().endpoint, url=f"http://{host}:{p.proxy.port}", **changes)


def backup_at(p, endpoint):
    key = endpoint.access_key_id, endpoint.secret_access_key, endpoint.session_token
    location = Location(f"{endpoint.url}/dst/box", credentials=key, region=endpoint.region)
    return open_s3(location, p.here.clock)


async def behind(p, mock):
    await p.remote.create_bucket("dst")
    await p.put("k")
    p.proxy.inject(mock, times=ALWAYS)
    return mock


@pytest.mark.parametrize(
    ("host", "typed", "location"),
    [
        (FRANKFURT, "", "eu-central-1"),
        ("s3.amazonaws.com", "EU-Central-1", "eu-central-1"),
        ("s3-eu-west-1.amazonaws.com", "auto", "eu-west-1"),
        ("s3-fips.dualstack.ca-central-1.amazonaws.com", "", "ca-central-1"),
        ("s3.cn-north-1.amazonaws.com.cn", "", "cn-north-1"),
        ("s3.eu-central-003.backblazeb2.com", "", "eu-central-003"),
        ("s3.de-1.wasabisys.com", "", "eu-central-2"),
        ("hel1.your-objectstorage.com", "us-east-1", "hel1"),
        ("s3.nl-ams.scw.cloud", "", "nl-ams"),
        (GOOGLE, "europe-west3", "europe-west3"),
        (R2, "auto", "WEUR"),
        (UNKNOWN, "eu-west-3", "eu-west-3"),
    ],
)
async def test_a_bucket_is_created_in_the_named_region(p, host, typed, location):
    mock = await behind(p, Regional({GOOGLE: "US", R2: "WEUR"}.get(host, "us-east-1")))
    await p.add(endpoint=at(p, host, region=typed))
    await p.assert_equal()
    assert mock.location == location
    mock.location = None
    async with backup_at(p, at(p, host, region=typed)) as backup:
        await backup.prepare(ME, create=True)
        await backup.write("file", [b"data"])
    signed = "auto" if host in (GOOGLE, R2) else location
    assert mock.location == location
    assert mock.seen == {(FRANKFURT if host == "s3.amazonaws.com" else host, signed)}


@pytest.mark.parametrize(
    ("host", "typed", "provider"),
    [
        (FRANKFURT, "", ("", "us-east-1", TO_VIRGINIA)),
        ("s3.eu-west-2.wasabisys.com", "", ("", "us-central-1", TO_TEXAS)),
        ("fsn1.your-objectstorage.com", "", ("", "hel1")),
        (GOOGLE, "eu", ("US", "us")),
        (UNKNOWN, "eu-west-3", ("", "us-west-2")),
    ],
)
async def test_a_bucket_in_another_region_is_read_but_not_written(p, host, typed, provider):
    mock = await behind(p, Regional(*provider))
    await p.remote.put("dst", "old", b"old", 3, {})
    endpoint, cause = at(p, host, region=typed), f"is in the region {mock.location}, not in"
    with pytest.raises(InvalidArgument, match=cause):
        await p.add(endpoint=endpoint)
    async with backup_at(p, endpoint) as backup:
        with pytest.raises(BackupFailed, match=cause):
            await backup.prepare(ME, create=True)
    async with S3Client(endpoint, p.here.clock) as client:
        assert await contents(client, "dst") == {"old": b"old"}
    assert {method for method, _ in p.proxy.requests} == {"GET"}


async def test_two_regions_are_refused_and_every_run_checks_the_region(p):
    mock = await behind(p, Regional(redirect=TO_VIRGINIA))
    with pytest.raises(InvalidArgument, match="Correct one of them"):
        await p.add(endpoint=at(p, FRANKFURT, region="us-east-1"))
    assert mock.location is None
    await p.add(endpoint=at(p, FRANKFURT))
    mock.location = "us-east-1"
    await p.put("new")
    assert "use s3.us-east-1.amazonaws.com" in (await p.run()).error
    assert list(await p.copies()) == ["k"]


@pytest.mark.parametrize("host", [FRANKFURT, GOOGLE, R2, "fsn1.your-objectstorage.com"])
def test_a_bucket_in_the_host_moves_to_the_path(host):
    assert split_url(f"my.photos.{host}/box/") == (f"https://{host}", "my.photos/box")
    assert split_url(f"{host}.example.test") == (f"https://{host}.example.test", "")


@pytest.mark.parametrize(
    ("host", "status", "uploads"), [(R2, 400, 1), (UNKNOWN, 400, 2), (UNKNOWN, 200, 2)]
)
async def test_uneven_parts_are_cut_again_and_sent_once(p, host, status, uploads):
    await p.remote.create_bucket("dst")
    await p.put_parts("large")
    p.proxy.inject(mocks.equal_parts(status), target="uploadId", times=ALWAYS)
    await p.add(endpoint=at(p, host))
    await p.assert_equal()
    assert p.proxy.count("POST", r"large\?uploads") == uploads
    await p.restart()
    assert (await p.run()).error is None and not p.proxy.count("PUT")


def test_parts_keep_to_the_limits_of_a_provider():
    def sizes(name, size, original=None):
        return [end - start for start, end in part_spans(size, original, PROVIDERS[name].parts)]

    many = [32 * MIB] * 1001
    assert len(sizes("Scaleway", sum(many), many)) == 1000
    assert sizes("AWS", sum(many), many) == sizes("Cloudflare R2", sum(many), many) == many
    assert sizes("Cloudflare R2", 20 * MIB, [8 * MIB, 12 * MIB]) == [16 * MIB, 4 * MIB]
    assert set(sizes("Cloudflare R2", 5 * GIB)) == {16 * MIB}


@pytest.mark.parametrize(
    ("host", "unpacks", "compresses"),
    [(GOOGLE, True, False), (R2, True, True), (UNKNOWN, True, True), (UNKNOWN, False, True)],
)
async def test_objects_are_compared_and_read_as_they_are_stored(p, host, unpacks, compresses):
    await p.remote.create_bucket("dst")
    stored = {"packed": gzip.compress(b"text" * 99), "plain": b"text" * 99}
    await p.put("packed", stored["packed"], {"content-encoding": "gzip"})
    await p.put("plain", stored["plain"])
    for method in ("GET", "HEAD"):
        p.proxy.inject(
            mocks.recoding(unpacks=unpacks, compresses=compresses), method=method, times=ALWAYS
        )
    await p.add(endpoint=at(p, host))
    assert (await p.run()).error is None and p.proxy.count("HEAD") and not p.proxy.count("PUT")
    async with S3Client(at(p, host), p.here.clock) as client:
        source = RemoteSource(Clients(client, client), "dst", False, pytest.fail)
        for key, body in stored.items():
            (entry,) = await source.lookup(key)
            for span, expected in ((None, body), ((3, 9), body[3:9])):
                async with source.open(entry, span) as content:
                    received = b""
                    while chunk := await content.read():
                        received += chunk
                assert received == expected
                assert ("content-encoding" in content.headers) == (key == "packed")


@pytest.mark.parametrize("end", [b"<Error><Code>InternalError</Code></Error>", b""])
async def test_a_failure_after_the_status_200_is_retried(p, end):
    await p.put_parts("large")
    late = respond(200, b'<?xml version="1.0" encoding="UTF-8"?>\n' + b" " * 5000 + end)
    rule = p.proxy.inject(late, method="POST", target="uploadId")
    await p.add()
    await p.assert_equal()
    assert rule.hits == 1


async def test_an_object_is_copied_without_what_the_provider_does_not_store(p):
    name = "x-amz-website-redirect-location"
    refusal = s3_error(400, "InvalidArgument", Message=f"Unsupported header '{name}' received")
    p.proxy.inject(s3_error(400, "InvalidArgument"), target="tagging", times=ALWAYS)
    await behind(p, mocks.requiring(lambda sent: not sent.header(name), refusal))
    await p.put("page", headers={name: "/new", "x-amz-tagging": "a=b"})
    redirect, tags = (await p.add()).report.notes
    await p.assert_equal()
    assert "redirects" in redirect.message and "tags" in tags.message


async def test_a_mirror_keeps_its_session_token_until_it_is_replaced(p):
    await behind(p, mocks.session("first"))
    await p.add(endpoint=at(p, UNKNOWN, session_token="first"))
    await p.restart()
    assert (await p.run()).error is None and "first" not in repr(p.record.settings)
    p.proxy.rules[0].fault = mocks.session("")
    assert "have expired" in (await p.run()).error
    await p.mirrors.update("m", {}, {"session_token": ""})
    assert (await p.finished()).error is None
    assert "session_token" not in pack(p.record)["settings"]["endpoint"]
    with pytest.raises(InvalidArgument, match="session token"):
        Endpoint(UNKNOWN, "id", "secret", session_token="two\nlines")


async def test_a_backup_sends_its_token_and_digests_and_names_archived_files(p):
    locked = mocks.requiring(
        lambda sent: sent.header("content-md5"), s3_error(400, "InvalidRequest")
    )
    p.proxy.inject(locked, method="PUT")
    p.proxy.inject(s3_error(403, "InvalidObjectState"), target="/old")
    await behind(p, mocks.session("token"))
    async with backup_at(p, at(p, UNKNOWN, session_token="token")) as backup:
        await backup.write("file", [b"da", b"ta"])
        assert await backup.read("file", 0, 9) == b"data"
        with pytest.raises(BackupFailed, match="Restore it there first"):
            await backup.read("old", 0, 9)


async def test_a_new_key_of_a_backup_drops_the_saved_token(tmp_path):
    secrets = Secrets()
    for key in (("id", "secret", "token"), ("other", "secret")):
        secrets = secrets.changed(ScheduleOptions(credentials=key))
        await SecretFile(LocalFiles(), str(tmp_path)).set("address", secrets)
        assert SecretFile(LocalFiles(), str(tmp_path)).of("address").credentials == key
    assert "token" not in (tmp_path / SECRETS_NAME).read_text()


def test_damage_is_refused_wherever_the_provider_has_a_digest():
    notes, md5 = [], b"a" * 16

    def check(suffix=""):
        transfer = SimpleNamespace(note=notes.append)
        return EtagCheck(Entry("k", 1, "0" * 32 + suffix, 0), transfer, is_enforced=True)

    aws = {"x-amz-server-side-encryption": "AES256", "server": "AmazonS3"}
    for compare, digests, headers in (
        (check().whole, md5, aws),
        (check("-1").parts, [md5], aws),
        (check().whole, md5, {"x-goog-hash": "crc32c=AAAAAA==,md5=other"}),
    ):
        for error in (TemporaryError, ObjectError):
            with pytest.raises(error):
                compare(digests, headers)
    check().whole(md5, {"x-goog-hash": f"crc32c=AAAAAA==,md5={b64encode(md5).decode()}"})
    assert not notes
    check().whole(md5, {"x-goog-hash": "crc32c=AAAAAA=="})
    assert "not verified" in notes[0]
