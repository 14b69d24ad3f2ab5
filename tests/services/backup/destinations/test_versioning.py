"""A backup in a bucket with versioning, on a node behind a proxy that injects faults."""

from dataclasses import replace

import pytest

from garage_lite.core.health.backups import OldVersions
from garage_lite.services.backup.backends import s3, versioning
from garage_lite.services.backup.backends.versioning import Verdict, expire_old_versions
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.s3 import content_md5
from garage_lite.web.s3.protocol.xml import MalformedXml
from tests.services.backup.destinations.backups import back_up, blocks
from tests.services.transfer import proxy as faults
from tests.services.transfer.proxy import ALWAYS, FaultyProxy
from tests.web.world import S3World

ENABLED = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
TAGGED = "<And><Prefix>box/</Prefix><Tag><Key>a</Key><Value>b</Value></Tag></And>"
ARCHIVES = (
    "<NoncurrentVersionTransition><NoncurrentDays>9</NoncurrentDays></NoncurrentVersionTransition>"
)


def expiry(days, more=""):
    inner = f"<NoncurrentDays>{days}</NoncurrentDays>{more}"
    return f"<NoncurrentVersionExpiration>{inner}</NoncurrentVersionExpiration>"


def rule(scope, action, status="Enabled", name="mine"):
    scope = scope if "<" in scope else f"<Prefix>{scope}</Prefix>"
    return f"<Rule><ID>{name}</ID><Filter>{scope}</Filter><Status>{status}</Status>{action}</Rule>"


def configuration(*rules):
    return f"<LifecycleConfiguration>\n {''.join(rules)}\n</LifecycleConfiguration>".encode()


@pytest.mark.parametrize(
    ("existing", "verdict"),
    [
        (rule("", expiry(400)), Verdict(400)),
        (rule("bo", expiry(1)), Verdict(1)),
        (rule("box2/", expiry(400)), Verdict()),
        (rule("box/packs/", expiry(7)), Verdict()),
        (rule("box/packs/", expiry(400)), Verdict(conflict="mine")),
        (rule(TAGGED, expiry(400)), Verdict(conflict="mine")),
        (rule("", expiry(7), "Disabled"), Verdict(conflict="mine")),
        (rule("", ARCHIVES), Verdict(conflict="mine")),
        (
            rule("", expiry(7, "<NewerNoncurrentVersions>2</NewerNoncurrentVersions>")),
            Verdict(conflict="mine"),
        ),
    ],
)
def test_no_rule_of_the_owner_is_shortened(existing, verdict):
    assert versioning.judge(versioning.rules_in(configuration(existing)), "box/", 30) == verdict


def test_other_rules_keep_their_bytes_and_their_form():
    old = "<Rule>\t<ID>&#97;</ID><Prefix>é/</Prefix><Status>Enabled</Status><New a='1'/></Rule >"
    new = versioning.new_rule(versioning.rules_in(configuration(old)), "a&b/", 30, markers=False)
    assert "</ID><Prefix>a&amp;b/</Prefix>" in new
    assert versioning.with_rule(configuration(old), new) == configuration(old, new)
    with pytest.raises(MalformedXml):
        versioning.rules_in(configuration("<Rule><Action><Delete/></Action></Rule>"))


@pytest.fixture
async def w(tmp_path, monkeypatch):
    monkeypatch.setattr(s3, "BACKOFF", Backoff(attempts=1))
    async with S3World(tmp_path) as w, FaultyProxy(w.port) as w.proxy:
        key = w.key.id, w.key.secret
        w.location = Location(f"{w.proxy.url}/bucket/box", "correct horse", credentials=key)
        await back_up(Host(), blocks(1), w.location)
        yield w


async def put_setting(w, setting, body):
    body = body if isinstance(body, bytes) else body.encode()
    answer = await w.call("PUT", "/bucket", f"{setting}=", body=body, headers=content_md5(body))
    assert answer.status == 200, answer.body


async def rules(w):
    return (await w.call("GET", "/bucket", "lifecycle=")).body


@pytest.mark.tier("medium")
async def test_the_rule_is_added_once_when_versioning_is_turned_on(w):
    await put_setting(w, "lifecycle", configuration(rule("other/", expiry(400))))
    before = await rules(w)
    assert await expire_old_versions(w.location, w.clock) is None
    await put_setting(w, "versioning", ENABLED)
    for _ in range(2):
        assert await expire_old_versions(w.location, w.clock) == OldVersions(30)
    assert w.proxy.count("PUT", "lifecycle") == 1
    after = await rules(w)
    assert after.startswith(before.removesuffix(b"</LifecycleConfiguration>"))
    added = versioning.rules_in(after)[1]
    assert added.child("Filter").value("Prefix") == "box/"
    assert added.child("Expiration").value("ExpiredObjectDeleteMarker") == "true"


@pytest.mark.tier("medium")
async def test_a_key_that_may_not_ask_is_told_the_rule(w):
    await put_setting(w, "versioning", ENABLED)
    await back_up(Host(), blocks(2), w.location)
    for setting in ("versioning", "lifecycle", "object-lock"):
        w.proxy.inject(faults.s3_error(403, "AccessDenied"), target=setting, times=ALWAYS)
    found = await expire_old_versions(w.location, w.clock)
    assert "denies access" in found.problem
    assert w.proxy.count("PUT", "lifecycle") == 0
    w.proxy.heal()
    await put_setting(w, "lifecycle", configuration(found.rule))
    assert await expire_old_versions(w.location, w.clock) == OldVersions(30)
    w.proxy.inject(faults.s3_error(500, "InternalError"), target="lifecycle")
    with pytest.raises(BackupFailed, match="can't be checked"):
        await expire_old_versions(w.location, w.clock)


@pytest.mark.tier("medium")
async def test_the_rule_outlasts_a_lock_and_spares_other_objects(w):
    await put_setting(w, "versioning", ENABLED)
    retention = "<DefaultRetention><Mode>GOVERNANCE</Mode><Days>90</Days></DefaultRetention>"
    lock = f"<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>{retention}</Rule>"
    await put_setting(
        w, "object-lock", f"<ObjectLockConfiguration>{lock}</ObjectLockConfiguration>"
    )
    whole = replace(w.location, address=f"{w.proxy.url}/bucket")
    assert "such as box/" in (await expire_old_versions(whole, w.clock)).problem
    w.proxy.inject(faults.s3_error(400, "MalformedXML"), method="PUT", target="lifecycle")
    assert await expire_old_versions(w.location, w.clock) == OldVersions(90)
    assert b"ExpiredObjectDeleteMarker" not in await rules(w)
