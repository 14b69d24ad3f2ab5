"""The jobs that look for a release and install it. Their pauses use the monotonic clock.

A restart or a change of the mode cancels an installation that the owner asked for.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple, TypedDict

from garage_lite import __version__
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import StorageFailed, UpdateLacksSpace, UpdateRefused
from garage_lite.core.health.kinds import OUTAGE_SECONDS
from garage_lite.core.limits import KIB
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.records import dumps, loads, pack, stored, unpack
from garage_lite.core.text.message import coded, said
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS, Scheduler
from garage_lite.services.auto_update import client
from garage_lite.services.auto_update.rules import (
    Release,
    Wait,
    choose_release,
    is_night,
    newer_release,
)
from garage_lite.services.auto_update.updater import Updater
from garage_lite.system import offset_ms
from garage_lite.updates import key, package
from garage_lite.updates.feed import installable, read_feed
from garage_lite.updates.freshness import Seen, Stale, Staleness, judge, load_seen, save_seen
from garage_lite.updates.manifest import PROGRAM, InstalledVersion
from garage_lite.updates.peers import peer_problem
from garage_lite.updates.program import own_architecture, require_replaceable
from garage_lite.updates.settings import UpdateSettings, load_settings, save_settings
from garage_lite.web.admin.protocol.fields import format_optional_date
lazy from garage_lite.web.admin.api.updates import UpdateStatusAvailable, UpdateStatusFailed


class ServiceStatus(TypedDict, total=False):
    """The members of UpdateStatus that the service knows."""

    mode: str
    utcOffsetMinutes: int | None
    checking: bool
    checkedAt: str | None
    requested: bool
    error: str | None
    staleList: str | None
    failed: UpdateStatusFailed | None
    waitingFor: str | None
    available: UpdateStatusAvailable | None


log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 24 * 3600
RETRY_SECONDS: Final = 3600
TURN_SECONDS: Final = 60
"""The shortest pause before a node asks for its turn again. The longest is three times as long."""
FAILED_ATTEMPTS_MAX: Final = 3
"""So many failures in a row raise an alert."""
DAMAGED: Final = "The saved update settings are damaged. Choose them again."
TRIAL_SECONDS_MAX: Final = 600
"""Once a node listens, its trial normally ends within a minute."""
NOT_FINAL: Final = (
    "The last update has not become final. If garage-lite update was interrupted, repeat it."
    " Otherwise see the log, and restart the node."
)
INTERRUPTED: Final = "its installation did not finish"
FAILURES_FILE: Final = "update-failures.json"
FAILED_CHECKS_MAX: Final = 72
FAILING_MS_MAX: Final = 3 * 86_400_000
"""Checks that have failed so often in a row, or for so long, are a problem."""
_TIMES_MS: Final = range(2**47)
"""The times that can be shown as a date."""


@stored(as_array=False, is_checked=True)
class Failures(NamedTuple):
    """What a node remembers of failed checks and installations, so that a restart does not end
    their report. The file is written only when this changes, so an idle disk can sleep.
    """

    failing_since_ms: int | None = None
    """When the first of the checks since the last good one failed."""
    checked_ms: int | None = None
    """When that good check was."""
    check_problem: str | None = None
    install_version: str | None = None
    install_problem: str | None = None
    peer_problem: str | None = None
    """Which peer has held an installation back for long."""

    def after_good_check(self) -> Failures:
        return self._replace(failing_since_ms=None, checked_ms=None, check_problem=None)

    def after_failed_check(
        self, error: str, count: int, checked_ms: int | None, now_ms: int | None
    ) -> Failures:
        """`count` is the number of failures in a row since the node started. The first one proves
        nothing, because the network may not be up yet. `now_ms` is None if it can't be trusted."""
        since_ms, has_lasted = self.failing_since_ms, count >= FAILED_CHECKS_MAX
        if now_ms is not None:
            since_ms = now_ms if since_ms is None else min(since_ms, now_ms)
            has_lasted |= count > 1 and now_ms - since_ms >= FAILING_MS_MAX
        problem = error if has_lasted else self.check_problem
        return self._replace(
            failing_since_ms=since_ms, checked_ms=checked_ms, check_problem=problem
        )

    def without_install_problem(self) -> Failures:
        return self._replace(install_version=None, install_problem=None)


def load_failures(files: Files, directory: str) -> Failures:
    """A file that can't be read counts as none, because the next failures write it again."""
    try:
        content = read_whole(files, f"{directory}/{FAILURES_FILE}", 64 * KIB)
        found = Failures() if content is None else unpack(Failures, loads(content))
        if any((each or 0) not in _TIMES_MS for each in (found.failing_since_ms, found.checked_ms)):
            raise ValueError("a time is wrong")
    except (ValueError, OSError) as error:
        log.warning("%s is damaged, and is ignored (%s)", FAILURES_FILE, error)
        return Failures()
    return found


def save_failures(files: Files, directory: str, failures: Failures) -> None:
    """The file is durable on return. Raises OSError."""
    replace_whole(files, directory, FAILURES_FILE, dumps(pack(failures)))


class Checked(NamedTuple):
    offers: list[Release]
    """The releases that this node can install, with the newest last, or else the newest with its
    refusal. An older list offers none, because they may be withdrawn."""
    stale: Stale | None


class Checker:
    """Reads the list of releases, and remembers the newest one across restarts."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files, self._directory = files, directory
        self._seen: Seen | None = None
        self._saved: Seen | None = None

    async def check(self, installed: InstalledVersion, now_ms: int | None) -> Checked:
        """`now_ms` is None while the clock can't be trusted. Raises UpdateRefused."""
        content = await client.fetch_header(key.RELEASE_URL)
        if self._seen is None:
            self._seen = self._saved = await asyncio.to_thread(
                load_seen, self._files, self._directory
            )
        feed = await asyncio.to_thread(read_feed, content, self._seen.keys)
        now_s = None if now_ms is None else now_ms // 1000
        self._seen, stale = judge(feed, self._seen, installed.version, now_s)
        if self._seen != self._saved:
            await self._save(self._seen)
        if stale and stale.kind is Staleness.OLDER:
            return Checked([], stale)
        built_in = (key.PUBLIC_KEY, key.SECOND_KEY)
        listed = installable(feed.releases, installed, built_in) or [feed.releases[-1]]
        found = (newer_release(each, installed, built_in) for each in listed)
        return Checked([release for release in found if release], stale)

    async def _save(self, seen: Seen) -> None:
        """A full disk must not hide a release. The next check tries again."""
        try:
            await asyncio.to_thread(save_seen, self._files, self._directory, seen)
        except OSError as error:
            log.warning("The date of the list of releases was not saved: %s", error.strerror)
        else:
            self._saved = seen


class AutoUpdate:
    def __init__(
        self,
        updater: Updater,
        clock: Clock,
        entropy: Entropy,
        runner: WorkerRunner,
        reason_to_wait: Callable[[str | None], Awaitable[Wait | None]],
        is_on_trial: Callable[[], bool],
    ) -> None:
        self._clock, self._entropy = clock, entropy
        self._updater, self._runner, self._reason_to_wait = updater, runner, reason_to_wait
        self._is_on_trial = is_on_trial
        self._final_by_s = self._after(TRIAL_SECONDS_MAX)
        self._scheduler = Scheduler(runner, self._next_job)
        self._saving = asyncio.Lock()
        self._settings, self._is_damaged = UpdateSettings(), False
        self._offers: list[Release] | None = None
        """None until a check has succeeded."""
        self._release: Release | None = None
        self._last_offered: Release | None = None
        """Differs from `_release` while the server sends an older list."""
        self._checker = Checker(updater.files, updater.directory)
        self._stale: Stale | None = None
        self._checked_ms: int | None = None
        self._check_at_s = self._install_at_s = 0.0
        self._is_checking = self._is_installing = False
        self._requested = ""
        """The version that the owner has asked to install."""
        self._wait: Wait | None = None
        self._held_back_since_s: float | None = None
        self._failed: tuple[str, str] | None = None
        self._error: str | None = None
        self._failed_checks = self._failed_attempts = 0
        self._failures = self._saved_failures = Failures()

    async def start(self) -> AutoUpdate:
        files, directory = self._updater.files, self._updater.directory
        try:
            self._settings = await asyncio.to_thread(load_settings, files, directory)
        except (ValueError, OSError) as error:
            log.error("%s (%s)", DAMAGED, error)
            self._is_damaged = True
        failures = await asyncio.to_thread(load_failures, files, directory)
        self._failures = self._saved_failures = failures
        self._checked_ms = failures.checked_ms
        self._scheduler.start()
        return self

    async def stop(self) -> None:
        await self._scheduler.stop()

    # --- what the owner sees

    def available(self) -> str | None:
        """Return the version to announce."""
        is_wanted = self._settings.mode != "off" and not self._failure()
        return self._release.version if self._release and is_wanted else None

    def problem(self) -> str | None:
        if self._settings.mode == "off":
            return DAMAGED if self._is_damaged else None
        if failed := self._failure():
            return said(t"Version {failed[0]} is not tried again automatically: {failed[1]}")
        if overdue := self._overdue_trial():
            return overdue
        if self._stale:
            return self._stale.message
        if self._settings.mode == "install" and self._release and self._release.refusal:
            return self._release.refusal
        failures = self._failures
        return failures.check_problem or failures.peer_problem or failures.install_problem

    def _peer_problem(self, release: Release) -> str | None:
        if release.refusal:
            return None
        return peer_problem(self._updater.peers(), release.version, release.since)

    def _overdue_trial(self) -> str | None:
        return NOT_FINAL if self._is_on_trial() and self._after() >= self._final_by_s else None

    def failed_version(self) -> str | None:
        return failed[0] if (failed := self._failure()) else None

    def _failure(self) -> tuple[str, str] | None:
        """Return the version that failed here and the reason, unless a release has replaced it."""
        if self._is_installing:
            return None
        if self._release is None or (self._failed and self._failed[0] == self._release.version):
            return self._failed
        version = self._release.version
        return (version, INTERRUPTED) if self._settings.tried == version else None

    def status(self) -> ServiceStatus:
        """Return the service's members of GetUpdateStatus."""
        error = self._error or self._failures.check_problem or self._failures.install_problem
        found: ServiceStatus = {
            "mode": self._settings.mode,
            "utcOffsetMinutes": self._settings.utc_offset_minutes,
            "checking": self._is_checking,
            "checkedAt": format_optional_date(self._checked_ms),
            "requested": bool(self._requested),
            "error": DAMAGED if self._is_damaged else error or self._overdue_trial(),
            "staleList": self._stale.kind.value if self._stale else None,
        }
        if failed := self._failure():
            found["failed"] = {"version": failed[0], "why": failed[1]}
        if release := self._release:
            problem = self._peer_problem(release)
            wait = Wait.OLD_PEER if problem else self._wait_unless_requested() or self._wait
            found["waitingFor"] = wait.value if wait and self._wants(release) else None
            found["available"] = {
                "version": release.version,
                "date": release.date,
                "refusal": release.refusal,
                "peerProblem": problem,
            }
        return found

    # --- what the owner asks for

    async def change(self, mode: str, utc_offset_minutes: int | None) -> None:
        """Store the mode, and withdraw a request to install. Raises StorageFailed."""
        if utc_offset_minutes is None:
            utc_offset_minutes = self._settings.utc_offset_minutes
        await self._save(mode=mode, utc_offset_minutes=utc_offset_minutes)
        self._requested, self._error, self._install_at_s = "", None, 0
        self._failures = Failures() if mode == "off" else self._failures.without_install_problem()
        await self._save_failures()
        if mode != "off":
            self.check_now()

    def check_now(self) -> None:
        self._is_checking = True
        self._scheduler.wake()

    def install(self, version: str) -> None:
        """Install the release as soon as it is this node's turn. Raises UpdateRefused."""
        release = self._release
        if release is None or release.version != version:
            raise UpdateRefused(
                coded("update.not_found", "That version was not found. Check for updates first.")
            )
        if release.refusal:
            raise UpdateRefused(release.refusal)
        self._requested, self._install_at_s, self._wait, self._error = version, 0, None, None
        self._failures = self._failures.without_install_problem()
        self._scheduler.wake()

    async def _save(self, **changes: Any) -> None:
        files, directory = self._updater.files, self._updater.directory
        async with self._saving:
            settings = self._settings._replace(**changes)
            try:
                await asyncio.to_thread(save_settings, files, directory, settings)
            except OSError as error:
                raise StorageFailed(
                    said(t"The update settings can't be saved: {error.strerror}")
                ) from error
            self._settings, self._is_damaged = settings, False

    async def _save_failures(self) -> None:
        """On a full disk, they are still reported until a restart. The next job tries again."""
        files, directory = self._updater.files, self._updater.directory
        async with self._saving:
            if (failures := self._failures) == self._saved_failures:
                return
            try:
                await asyncio.to_thread(save_failures, files, directory, failures)
            except OSError as error:
                log.warning("The failures of automatic updates were not saved: %s", error.strerror)
            else:
                self._saved_failures = failures

    # --- the jobs

    def _after(self, seconds: float = 0) -> float:
        return self._clock.monotonic_us() / 1e6 + seconds

    def _wants(self, release: Release) -> bool:
        return self._requested == release.version or (
            self._settings.mode == "install"
            and not self._stale
            and not (release.refusal or self._failure())
        )

    def _wait_unless_requested(self) -> Wait | None:
        if self._requested:
            return None
        if (now_ms := self._runner.trusted_now_ms()) is None:
            return Wait.CLOCK
        minutes = self._settings.utc_offset_minutes
        ahead_ms = offset_ms(now_ms) if minutes is None else minutes * 60_000
        return None if is_night(now_ms, ahead_ms) else Wait.NIGHT

    async def _next_job(self, trusted_now_ms: int | None) -> Job | float:
        self._failed = await asyncio.to_thread(self._updater.last_failure)
        if self._offers:
            self._choose(self._offers)  # The peers' versions change between checks.
        await self._note_peer_problem()
        now_s, release = self._after(), self._release
        if self._is_checking or (self._settings.mode != "off" and now_s >= self._check_at_s):
            self._is_checking = True
            return Job("Update check", self._check, self._end_check)
        is_due = now_s >= self._install_at_s and not self._wait_unless_requested()
        if release and is_due and self._wants(release) and not self._peer_problem(release):
            work = partial(self._install, release)
            return Job("Update", work, self._end_install, expected=(OSError,))
        return POLL_SECONDS

    async def _note_peer_problem(self) -> None:
        """Report a peer only after a while, because it may be about to update by itself."""
        if self._offers is None:
            return  # What was reported before a restart lasts until the release is known again.
        release, now_s = self._release, self._after()
        problem = self._peer_problem(release) if release and self._wants(release) else None
        if problem is None:
            self._held_back_since_s = None
        elif self._held_back_since_s is None:
            self._held_back_since_s = now_s
        since_s = self._held_back_since_s
        is_early = since_s is not None and now_s - since_s < OUTAGE_SECONDS
        if not is_early and problem != self._failures.peer_problem:
            self._failures = self._failures._replace(peer_problem=problem)
            await self._save_failures()

    async def _check(self) -> None:
        form = self._updater.method().form
        installed = InstalledVersion(__version__, FORMAT, own_architecture(), form)
        offers, stale = await self._checker.check(installed, self._runner.trusted_now_ms())
        if offers and form == PROGRAM:
            try:
                await asyncio.to_thread(require_replaceable)
            except UpdateRefused as refused:
                newest = offers[-1]
                offers = [newest._replace(product=None, refusal=newest.refusal or refused.message)]
        if stale and stale.kind is Staleness.OLDER:
            self._release = None
        else:
            self._choose(offers)
        if self._stale and not stale and self._error == self._stale.message:
            self._error = None
        self._offers, self._stale = offers, stale
        if stale:
            self._set_error(stale.message)
            self._check_at_s = self._after(RETRY_SECONDS)
        else:
            self._checked_ms, self._failures = (
                self._clock.now_ms(),
                self._failures.after_good_check(),
            )

    def _choose(self, offers: list[Release]) -> None:
        """Choose the release to install next. Requests and failed attempts apply to one release."""
        self._release = found = choose_release(offers, self._updater.peers(), self._requested)
        is_same_version = found and found.version == self._failures.install_version
        if not is_same_version or self._last_offered not in (None, found):
            self._failures = self._failures.without_install_problem()
        if found != self._last_offered:
            self._last_offered, self._requested, self._wait = found, "", None
            self._failed_attempts = self._install_at_s = 0

    async def _end_check(self, state: JobState, error: str | None) -> None:
        error = error or (self._stale.message if self._stale else None)
        if error or not self._failed_attempts:
            self._set_error(error)
        self._failed_checks = self._failed_checks + 1 if error else 0
        if error and self._settings.mode != "off":
            self._failures = self._failures.after_failed_check(
                error, self._failed_checks, self._checked_ms, self._runner.trusted_now_ms()
            )
            if self._stale:
                self._failures = self._failures._replace(check_problem=self._stale.message)
        self._is_checking = False
        self._check_at_s = self._after(RETRY_SECONDS if error else CHECK_SECONDS)
        await self._save_failures()

    async def _install(self, release: Release) -> None:
        updater, product, version = self._updater, release.product, release.version
        assert product is not None
        method = updater.method()
        async with updater.lock:  # While it is held, this node reports that it is updating.
            if not await self._has_turn(release):
                return
            await self._check()
            if self._release != release or not self._wants(release):
                return  # It was withdrawn or replaced, or the list is no longer current.
            updater.forget_upload()
            download = await asyncio.to_thread(method.start_receiving, product, version)
            path = await client.fetch_product(key.RELEASE_URL, product.name, download)
            try:
                await asyncio.to_thread(method.finish_receiving, path, version, release.header)
            except UpdateLacksSpace:
                raise
            except UpdateRefused as refused:
                self._forget_failed_attempts()
                updater.note_failure(version, refused.message)
                self._requested = ""
                await self._save(tried=version)
                return
            if not await self._has_turn(release):
                return
            await self._start_trial(version)

    async def _start_trial(self, version: str) -> None:
        """This normally ends with the node's restart. Raises UpdateRefused or StorageFailed."""
        before = self._settings.tried
        self._is_installing = True
        await self._save(tried=version)
        log.info("Installing version %s", version)
        refusal = await self._updater.install(version)
        if refusal is not None and not await asyncio.to_thread(package.is_on_trial):
            # The version has not run, as on a full disk, so it is tried again like a download.
            self._updater.forget_failure()
            await self._save(tried=before)
            raise UpdateRefused(refusal)
        self._requested = ""
        self._forget_failed_attempts()

    def _forget_failed_attempts(self) -> None:
        self._failed_attempts, self._error = 0, None
        self._failures = self._failures.without_install_problem()

    async def _has_turn(self, release: Release) -> bool:
        # The owner may repeat a version that has failed here, whatever it did on other nodes.
        self._wait = await self._reason_to_wait(None if self._failure() else release.version)
        return self._wait is None and self._wants(release) and not self._peer_problem(release)

    async def _end_install(self, state: JobState, error: str | None) -> None:
        if error and self._is_installing:
            self._requested = ""  # A request outlasts a failed download, but not this failure.
        self._is_installing = False
        pause = TURN_SECONDS * (1 + self._entropy.token(1)[0] / 128)
        # A request is not limited to the night, and each download wears the card.
        has_lasted = self._requested and self._failed_attempts >= FAILED_ATTEMPTS_MAX
        retry = CHECK_SECONDS if has_lasted else RETRY_SECONDS
        self._install_at_s = self._after(retry if error else pause)
        if error:
            self._failed_attempts += 1
            self._set_error(said(t"The last attempt to install failed: {error:message}"))
            if self._failed_attempts >= FAILED_ATTEMPTS_MAX and (release := self._last_offered):
                self._failures = self._failures._replace(
                    install_version=release.version, install_problem=self._error
                )
        await self._save_failures()

    def _set_error(self, error: str | None) -> None:
        if error and error != self._error:
            log.warning("Automatic updates: %s", error)
        self._error = error
