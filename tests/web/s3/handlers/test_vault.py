"""Tests the lock of a vault, and the limits on locks, through the S3 API of a single node."""

from __future__ import annotations

import json
import time
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
import pytest_asyncio

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.errors import DiskFull, InvalidRetentionPeriod, QuorumNotReached
from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.model.vault import VAULT_RULE, is_vault
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import MAX_RETENTION
from garage_lite.core.store.catalog.bucket_rows import bucket_update
from garage_lite.core.store.objects.lock import changes, vault
from garage_lite.core.store.restore_checks import RestorePoint, warnings_for
from garage_lite.web.s3.auth.lock_headers import LEGAL_HOLD, MODE, UNTIL, parse_date
from tests.core.workers.expiration import DAY_S, rule
from tests.support import sigv4
from tests.web.forms import post, signed_fields
from tests.web.s3.handlers.locking import BYPASS, Locking
from tests.web.s3.handlers.multipart import begin, complete_xml, put_part

DAYS = 5


class Vault(Locking):
    monotonic_s = 0

    async def __aenter__(self):
        await super().__aenter__()
        self.clock.monotonic_us = lambda: time.monotonic_ns() // 1000 + self.monotonic_s * 10**6
        self.restart()
        return self

    async def make(self, mode="COMPLIANCE"):
        await self.set_default(DAYS, mode)
        await self.rules(rule(id=VAULT_RULE, noncurrent_days=DAYS, expired_marker=True))

    async def set_default(self, days, mode="COMPLIANCE"):
        default = days and DefaultRetention(LockMode(mode), days)
        await self.buckets.set_object_lock(self.settings.id, default)

    async def wait(self, days):
        """Let time really pass, and run the lifecycle worker."""
        self.monotonic_s += int(days * DAY_S)
        await self.step(days)

    async def step(self, days):
        """Set the wall clock, and run a lifecycle worker that does not notice."""
        self.clock.offset_s += int(days * DAY_S)
        self.worker._run = self.worker._run._replace(day=-1)
        await self.later(0)

    async def reboot(self, days, *, clean=True, both_clocks=False):
        """Start again with a wall clock that differs by `days`."""
        old = self.tables.agreed_time
        if clean:
            await old.close()
        self.clock.offset_s += int(days * DAY_S)
        self.monotonic_s = self.monotonic_s + int(days * DAY_S) if both_clocks else 0
        cluster, newest = Cluster.without_peers(old._cluster.node), self.tables.timestamps.newest
        self.tables.agreed_time = AgreedTime(cluster, old._layout, self.clock, self.state, newest)
        self.restart()
        await self.run()

    async def hide(self):
        return (await self.call("DELETE", "/bucket/k")).headers["x-amz-version-id"]

    async def shown(self, version=None):
        """Return the mode and the days left, on which HEAD and GetObjectRetention agree."""
        query = f"versionId={version}" if version else ""
        headers = (await self.call("HEAD", "/bucket/k", query)).headers
        body = (await self.call("GET", "/bucket/k", f"retention=&{query}".rstrip("&"))).xml(
            "Retention"
        )
        now_ms = self.clock.now_ms()
        (found,) = {
            (mode, round((parse_date(until) - now_ms) / 1000 / DAY_S))
            for mode, until in (
                (headers[MODE], headers[UNTIL]),
                (body.value("Mode"), body.value("RetainUntilDate")),
            )
        }
        return found

    def in_days(self, days):
        moment = datetime.fromtimestamp(self.clock.now_us() / 1e6 + days * DAY_S, UTC)
        return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


@pytest_asyncio.fixture
async def w(tmp_path, monkeypatch):
    async with Vault(tmp_path) as world:
        clock = SimpleNamespace(
            now=lambda zone: datetime.fromtimestamp(world.clock.now_us() / 1e6, zone)
        )
        monkeypatch.setattr(sigv4, "datetime", SimpleNamespace(datetime=clock, UTC=UTC))
        yield world


@pytest_asyncio.fixture
async def old(w):
    """The id of a current version from before the bucket became a vault, 100 days ago."""
    await w.switch(Versioning.ENABLED)
    version = await w.put()
    await w.make()
    await w.wait(100)
    return version


async def test_a_version_is_locked_until_the_days_after_its_deletion(w, old):
    assert await w.shown() == await w.shown(old) == ("COMPLIANCE", DAYS)
    assert await w.remove(old, headers=BYPASS) == 403
    await w.hide()
    await w.wait(DAYS - 1)
    assert await w.shown(old) == ("COMPLIANCE", 1)
    assert await w.remove(old, headers=BYPASS) == 403
    await w.wait(2.1)
    await w.wait(1)
    assert await w.all_versions() == []


async def test_a_null_version_is_locked_and_an_overwrite_starts_its_days(w):
    await w.fill("k")
    await w.make()
    await w.wait(100)
    assert await w.remove("null") == 403
    await w.put()
    await w.wait(DAYS - 0.1)
    assert await w.remove("null") == 403
    await w.wait(0.2)
    assert await w.remove("null") == 204


async def test_an_ordinary_bucket_keeps_the_dates_of_aws(w):
    await w.set_default(DAYS)
    await w.rules(rule(noncurrent_days=DAYS))
    version = await w.put()
    await w.reboot(DAYS + 1)
    assert await w.shown() == ("COMPLIANCE", -1)
    assert await w.remove(version) == 204


async def test_governance_mode_can_be_bypassed_and_ended_at_once(w):
    await w.make("GOVERNANCE")
    first, second = await w.put(), await w.put()
    await w.wait(DAYS - 1)
    assert await w.remove(first, headers=BYPASS) == 204
    await w.wait(100)
    assert await w.remove(second) == 403
    await w.set_default(None)
    assert await w.remove(second) == 204


async def test_a_deletion_that_is_undone_does_not_count(w, old):
    marker = await w.hide()
    await w.wait(DAYS - 1)
    assert await w.remove(marker) == 204
    await w.hide()
    await w.wait(DAYS - 1)
    assert await w.remove(old) == 403


async def test_a_deletion_that_is_undone_during_the_removal_does_not_count(w, old, monkeypatch):
    marker = await w.hide()
    await w.rules()
    await w.wait(DAYS + 1)

    async def undone(*arguments):
        await vault.require_ended(*arguments)
        if arguments[1]:
            await w.objects.delete(w.settings, b"k", marker)
            await w.objects.delete(w.settings, b"k")

    monkeypatch.setattr(changes, "require_ended", undone)
    assert await w.remove(old) == 403


@pytest.mark.parametrize("weaker", [(1,), (None,), (DAYS, "GOVERNANCE")])
async def test_weaker_settings_take_effect_after_the_days(w, old, weaker):
    await w.rules(rule(noncurrent_days=1))
    await w.set_default(*weaker)
    await w.set_default(None)
    await w.hide()
    await w.wait(DAYS - 1)
    assert await w.shown(old) == ("COMPLIANCE", 1)
    assert await w.remove(old, headers=BYPASS) == 403
    await w.wait(1.1)
    assert await w.all_versions() == ["-k"]


async def test_many_weakenings_do_not_push_out_the_first(w, old):
    for days in range(40, 0, -1):
        await w.set_default(None)
        await w.make()
        await w.set_default(days)
    assert len(w.settings.documents.get("vault-former")) <= 8
    await w.hide()
    await w.wait(39)
    assert await w.remove(old) == 403


async def test_a_vault_of_an_earlier_release_outlives_its_lifecycle_rule(w):
    await w.set_default(DAYS)
    version = await w.put()
    rules = build_document([rule(id=VAULT_RULE, noncurrent_days=DAYS)])
    lifecycle = w.settings.lifecycle.set(rules, 1)
    await w.tables.write([bucket_update(replace(w.settings, lifecycle=lifecycle))])
    await w.wait(100)
    assert await w.remove(version) == 403
    assert (await w.call("DELETE", "/bucket", "lifecycle=")).status == 204
    assert is_vault(w.settings) and await w.remove(version) == 403


async def forward(w):
    await w.hide()
    await w.step(30)


async def small_steps(w):
    await w.hide()
    for _ in range(300):
        await w.step(0.02)


async def forward_in_a_restart(w):
    await w.hide()
    await w.reboot(30)


async def backward(w):
    await w.step(-30)
    await w.hide()
    await w.step(30)


async def backward_in_a_restart_and_a_crash(w):
    await w.reboot(-30)
    await w.hide()
    await w.reboot(30, clean=False)


async def backward_in_a_restart_with_the_monotonic_clock(w):
    await w.reboot(-30, both_clocks=True)
    await w.hide()
    await w.reboot(30, both_clocks=True)


async def far_ahead_for_a_moment(w):
    await w.reboot(20_000)
    await w.reboot(-1)
    await w.reboot(-19_999)
    await w.hide()


async def back_from_a_step_forward(w):
    await w.step(30)
    await w.wait(20)
    await w.step(-10)
    await w.hide()
    await w.step(10)


@pytest.mark.parametrize("is_a_vault", [True, False])
@pytest.mark.parametrize(
    "deletion",
    [
        *(forward, small_steps, forward_in_a_restart),
        *(backward, backward_in_a_restart_and_a_crash, back_from_a_step_forward),
        *(backward_in_a_restart_with_the_monotonic_clock, far_ahead_for_a_moment),
    ],
)
async def test_no_clock_shortens_the_days_of_a_deleted_version(w, deletion, is_a_vault):
    await w.set_default(None)
    version = await w.put()
    await (w.make() if is_a_vault else w.rules(rule(noncurrent_days=DAYS)))
    await w.wait(100)
    await deletion(w)
    await w.wait(DAYS - 1)
    assert await w.all_versions() == ["-k", "k"]
    if is_a_vault:
        assert await w.shown(version) == ("COMPLIANCE", 1)
        assert await w.remove(version) == 403
    await w.wait(2.1)
    assert "k" not in await w.all_versions()


async def test_days_start_no_earlier_than_the_time_that_the_node_has_reached(w, old):
    await w.reboot(-30)
    await w.reboot(-30, clean=False)
    await w.hide()
    assert await w.shown(old) == ("COMPLIANCE", 60 + DAYS)


async def test_days_start_no_earlier_than_the_replaced_version_was_written(w):
    await w.set_default(None)
    await w.reboot(30)
    version = await w.put()
    await w.reboot(-30)
    await w.make()
    await w.hide()
    assert await w.shown(version) == ("COMPLIANCE", 30 + DAYS)


async def test_a_wrong_clock_at_a_restart_makes_no_rule_remove_a_retained_version(w):
    await w.set_default(DAYS)
    await w.rules(rule(noncurrent_days=1))
    await w.fill("k", "k")
    await w.reboot(30)
    for days, left in ((DAYS - 1, 2), (1.1, 1)):
        await w.wait(days)
        assert len(await w.all_versions()) == left


@pytest.mark.parametrize("is_a_vault", [True, False])
async def test_the_end_of_a_pause_shortens_no_lock(w, is_a_vault):
    """The owner leaves a box with a wrong clock on for a day, which ends the rules' pause."""
    if is_a_vault:
        await w.set_default(None)
        await w.make()
    else:
        await w.set_default(DAYS)
        await w.rules(rule(noncurrent_days=1))
    version = await w.put()
    await w.hide()
    await w.run()
    await w.reboot(3650)
    assert w.worker.held_at()
    w.monotonic_s += DAY_S
    w.clock.offset_s += DAY_S
    await w.run()
    assert not w.worker.held_at() and w.worker._run.day == w.clock.now_ms() // (1000 * DAY_S)
    assert await w.all_versions() == ["-k", "k"]
    if is_a_vault:
        assert await w.remove(version) == 403


async def test_the_days_of_a_lock_are_not_counted_by_daily_runs(w):
    """A bucket without Object Lock counts them so, after writes with a clock that was ahead."""
    await w.set_default(None)
    await w.make()
    await w.reboot(3650)
    await w.put()
    await w.hide()
    await w.reboot(-3650)
    for _ in range(2 * DAYS):
        await w.reboot(1)
    assert len(w.worker._future) - 1 > DAYS
    assert await w.all_versions() == ["-k", "k"]


async def test_nodes_that_disagree_do_not_hold_up_the_lifecycle_run(w, old, monkeypatch):
    async def undecided(*arguments):
        raise QuorumNotReached

    await w.hide()
    monkeypatch.setattr(w.tables.agreed_time, "has_passed", undecided)
    await w.wait(DAYS + 1)
    assert await w.remove(old) == 503
    assert await w.all_versions() == ["-k", "k"] and not w.worker._run.running


async def test_the_lock_needs_no_room_on_the_disk(w, old, monkeypatch):
    async def full(*arguments, **options):
        raise DiskFull

    with monkeypatch.context() as patch:
        patch.setattr(w.tables.replica, "apply", full)
        w.clock.offset_s += 100 * DAY_S
        w.monotonic_s += 100 * DAY_S
        await w.tables.agreed_time.record()
        assert await w.shown() == ("COMPLIANCE", DAYS)
        assert await w.remove(old, headers=BYPASS) == 403


async def test_the_days_before_a_restart_count(w, old):
    await w.hide()
    await w.wait(DAYS - 1)
    await w.reboot(30, clean=False)
    await w.wait(1.1)
    assert "k" not in await w.all_versions()


async def test_a_clock_step_expires_no_current_version_of_a_locked_bucket(w):
    await w.set_default(None)
    await w.rules(rule(days=DAYS))
    await w.put()
    await w.step(30)
    assert await w.listed() == ["k"]
    await w.step(-30)
    await w.wait(DAYS + 1)
    assert await w.listed() == []


async def test_each_of_many_versions_has_its_own_days(w, monkeypatch):
    monkeypatch.setattr(vault, "_NEWEST_ROWS", 3)
    await w.make()
    versions = []
    for _ in range(3):
        versions += [await w.put() for _ in range(6)]
        await w.wait(2)
    assert [(await w.shown(versions[at]))[1] for at in (5, 10, 11, 17)] == [1, 1, 3, 5]
    await w.wait(0.9)
    assert len(await w.all_versions()) in (13, 18)  # The rule counts from midnight.
    await w.wait(10)
    assert await w.all_versions() == ["k"]


async def test_a_retention_below_the_lock_of_the_vault_is_refused(w, old):
    for change in (("COMPLIANCE", w.in_days(1)), ("GOVERNANCE", w.in_days(DAYS)), (None, None)):
        assert await w.retain(old, *change, headers=BYPASS) == 403
    assert await w.retain(old, "COMPLIANCE", w.in_days(DAYS)) == 200


async def locking_requests(w, days, mode="COMPLIANCE"):
    """Ask for a retention in every way, and return the statuses."""
    asked = {MODE: mode, UNTIL: w.in_days(days)}
    version = await w.put()
    fields = {"key": "form", **asked}
    conditions = [{name: value} for name, value in {"bucket": "bucket", **fields}.items()]
    answers = [
        await w.call("PUT", "/bucket/put", body=b"x", headers=asked),
        await w.call("PUT", "/bucket/copy", headers={"x-amz-copy-source": "/bucket/k", **asked}),
        await w.call("POST", "/bucket/parts", "uploads=", headers=asked),
        await post(w, fields | signed_fields(w.key, conditions)),
    ]
    statuses = [answer.status for answer in answers] + [await w.retain(version, *asked.values())]
    return {200 if status == 204 else status for status in statuses}


async def test_a_key_cannot_lock_for_longer_than_the_maximum(w):
    await w.set_default(None)
    assert await locking_requests(w, 20_000) == {200}
    upload = await begin(w, **{MODE: "COMPLIANCE", UNTIL: w.in_days(20_000)})
    await BucketConfig(w.buckets, w.names).set(w.settings, MAX_RETENTION, 10)
    assert await locking_requests(w, 10) == {200}
    assert await locking_requests(w, 10.1) == {403}
    body = complete_xml((1, await put_part(w, upload, 1, b"part")))
    assert (
        b"AccessDenied" in (await w.call("POST", "/bucket/k", f"uploadId={upload}", body=body)).body
    )
    for period, status in (("<Days>11</Days>", 403), ("<Days>10</Days>", 200)):
        assert (await w.configure(f"<Mode>COMPLIANCE</Mode>{period}")).status == status
    with pytest.raises(InvalidRetentionPeriod):
        await BucketConfig(w.buckets, w.names).set(w.settings, MAX_RETENTION, 9)


async def test_a_vault_is_limited_to_its_days_unless_the_owner_allows_more(w):
    await w.make()
    assert await locking_requests(w, DAYS + 1) == {403}
    assert (await w.configure("<Mode>COMPLIANCE</Mode><Years>50</Years>")).status == 403
    await BucketConfig(w.buckets, w.names).set(w.settings, MAX_RETENTION, 10)
    assert await locking_requests(w, DAYS + 1) == {200}


@pytest.mark.parametrize("maximum", [None, 10])
async def test_no_key_changes_the_terms_of_a_vault(w, maximum):
    await w.make("GOVERNANCE")
    await BucketConfig(w.buckets, w.names).set(w.settings, MAX_RETENTION, maximum)
    assert (await w.call("DELETE", "/bucket", "lifecycle=")).status == 204
    before = w.settings.documents
    no_rule = b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    no_rule += b"</ObjectLockConfiguration>"
    assert (await w.call("PUT", "/bucket", "object-lock=", body=no_rule)).status == 403
    for mode, days, status in (
        ("COMPLIANCE", DAYS, 403),
        ("GOVERNANCE", DAYS - 1, 403),
        ("GOVERNANCE", DAYS + 1, 403),
        ("GOVERNANCE", DAYS, 200),
    ):
        assert (await w.configure(f"<Mode>{mode}</Mode><Days>{days}</Days>")).status == status
    assert w.settings.documents == before
    assert await locking_requests(w, 11) == {403}


async def test_making_a_vault_again_is_no_reason_for_a_warning(w):
    await w.make()
    await w.wait(1)
    now_ms = w.clock.now_ms()
    await w.make()
    assert warnings_for(w.settings, RestorePoint(b"", now_ms - 60_000), now_ms) == []


async def put_policy(w, *statements):
    resource = {"Resource": "arn:aws:s3:::bucket/*"}
    body = json.dumps({"Statement": [resource | each for each in statements]}).encode()
    assert (await w.call("PUT", "/bucket", "policy=", body=body)).status == 204


async def test_under_a_maximum_only_an_owner_places_a_legal_hold(w):
    await w.set_default(None)
    await w.put()
    writer = await w.new_key("writer")
    await w.buckets.allow(w.settings.id, writer.id, Permission.WRITE)
    await put_policy(w, {"Effect": "Allow", "Principal": {"AWS": writer.id}, "Action": "s3:*"})
    assert await w.hold("ON", key=writer) == 200
    await BucketConfig(w.buckets, w.names).set(w.settings, MAX_RETENTION, 10)
    held = await w.call("PUT", "/bucket/new", body=b"x", headers={LEGAL_HOLD: "ON"}, key=writer)
    assert (held.status, await w.hold("ON", key=writer)) == (403, 403)
    assert (await w.hold("OFF", key=writer), await w.hold("ON")) == (200, 200)


@pytest.mark.parametrize("action", ["s3:PutObjectRetention", ["s3:Put*"]])
@pytest.mark.parametrize("tested", ["days", "date", "mode"])
async def test_a_policy_tests_the_requested_retention(w, tested, action):
    await w.set_default(None)
    condition = {
        "days": {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": 10}},
        "date": {"DateGreaterThan": {"s3:object-lock-retain-until-date": w.in_days(10.2)}},
        "mode": {"StringEquals": {"s3:object-lock-mode": "COMPLIANCE"}},
    }[tested]
    deny = {"Effect": "Deny", "Principal": "*", "Action": action, "Condition": condition}
    await put_policy(w, deny)
    assert await locking_requests(w, 10, "GOVERNANCE") == {200}
    assert await locking_requests(w, 10.5) == {403}


async def test_a_policy_allows_a_lock_by_the_body_and_not_by_headers(w):
    await w.set_default(None)
    version, key = await w.put(), await w.new_key("limited")
    allow = {"Effect": "Allow", "Principal": {"AWS": key.id}}
    short = {"NumericLessThanEquals": {"s3:object-lock-remaining-retention-days": 10}}
    on = {"StringEquals": {"s3:object-lock-legal-hold": "ON"}}
    await put_policy(
        w,
        allow | {"Action": "s3:PutObjectRetention", "Condition": short},
        allow | {"Action": "s3:PutObjectLegalHold", "Condition": on},
    )
    more = {"key": key, "headers": {MODE: "COMPLIANCE", UNTIL: w.in_days(1), LEGAL_HOLD: "ON"}}
    assert await w.retain(version, "COMPLIANCE", w.in_days(11), **more) == 403
    assert await w.retain(version, "COMPLIANCE", w.in_days(9), key=key) == 200
    assert (await w.hold("OFF", **more), await w.hold("ON", key=key)) == (403, 200)
