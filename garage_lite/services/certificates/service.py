"""Applies the HTTPS settings: saves them, opens the ports, and keeps the certificates current.

A scheduler opens the ports and runs the orders, one at a time. It is stopped while a change of the
settings is saved.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from garage_lite.core.disk.fs.atomic import make_directory_durably, replace_whole
from garage_lite.core.errors import BadRequest, ConfigError, DataDirError, GarageLiteError
from garage_lite.core.model.host_names import HostConflict, console_host, is_under, site_host
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.records import dumps, loads, pack, unpack
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.host_names import HostNames, all_conflicts
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.scheduler import Scheduler
from garage_lite.services.certificates import names
from garage_lite.services.certificates.builds import DEBIAN
from garage_lite.services.certificates.certificates import CertificateStore
from garage_lite.services.certificates.diagnosis import Observations
from garage_lite.services.certificates.forwarding import WebPortForwarding
from garage_lite.services.certificates.lego import Issued, Lego, OrderFailed, remove_tree
from garage_lite.services.certificates.monitor import DomainMonitor
from garage_lite.services.certificates.peers import HttpsPeers, Offer, OrderStage, must_wait
from garage_lite.services.certificates.probe import PortProbe
from garage_lite.services.certificates.renewal_info import suggested_times
from garage_lite.services.certificates.schedule import HOUR_MS, MINUTE_MS, CertificateRecord
from garage_lite.services.certificates.settings import DNS_01, HTTP_01, HttpsSettings, validated
from garage_lite.services.certificates.x509 import read_leaf
from garage_lite.web.http.tls import is_certificate_bundle

log = logging.getLogger(__name__)

SETTINGS_NAME: Final = "settings.json"
POLL_SECONDS: Final = 5.0
"""Interval between checks for new websites and for certificates that are due."""
ALERTS_MAX: Final = 10
"""One cause can make every certificate fail, which must not flood the event log."""
REOPEN_MS: Final = 60_000
"""Interval between attempts to open a port that is not available."""
RENEWAL_INFO_FIRST_MS: Final = 10 * MINUTE_MS
RENEWAL_INFO_MS: Final = 6 * HOUR_MS
PEER_POLL_SECONDS: Final = 2.0
PEER_WAIT_MS: Final = 2 * HOUR_MS
"""The longest wait for another node's order."""
_UNREADABLE: Final = (OSError, ValueError, TypeError, AttributeError, BadRequest)


class Ports(Protocol):
    """The HTTPS port and the HTTP port, as `server/https.py` implements them."""

    public_port: int
    https_error: str | None
    http_error: str | None
    probe: PortProbe
    peers: HttpsPeers
    forwarding: WebPortForwarding

    @property
    def is_open(self) -> bool:
        """Whether the HTTPS port is open."""

    def restrict_http_port(self) -> None:
        """Show the console on the HTTP port only to the local network."""

    async def observe(self, domain: str) -> Observations:
        """Find out where the domain leads."""

    def use_domain(self, domain: str) -> None: ...

    async def open(self, service: HttpsService) -> None:
        """Open the ports that are not open yet, and set their errors."""

    async def close(self, drain_seconds: float) -> None: ...


class CertificateStatus(NamedTuple):
    name: str
    record: CertificateRecord
    due_ms: int
    is_busy: bool
    """Whether an order is running or waiting for its turn."""


def _read_settings(path: Path) -> HttpsSettings:
    """Raises one of _UNREADABLE."""
    return validated(unpack(HttpsSettings, loads(path.read_bytes())))


def saved_domain(directory: str) -> str:
    """Return the domain that the service will start with, or "". It blocks."""
    try:
        return _read_settings(Path(directory) / SETTINGS_NAME).domain
    except _UNREADABLE:  # The service reports that when it starts.
        return ""


class HttpsService:
    def __init__(
        self,
        runner: WorkerRunner,
        directory: str,
        files: Files,
        clock: Clock,
        entropy: Entropy,
        catalog: CatalogCache,
        ports: Ports,
        environ: Mapping[str, str],
        hosts: HostNames | None = None,
    ) -> None:
        self._hosts = hosts or HostNames()
        self._directory = Path(directory).absolute()
        self._files, self._clock, self._catalog, self.ports = files, clock, catalog, ports
        self.settings: HttpsSettings | None = None
        self.store = CertificateStore(files, self._directory / "certificates", clock)
        self.lego = Lego(self._directory / "lego", environ, entropy)
        self.monitor = DomainMonitor(runner, JobFiles(files, str(self._directory)), ports.observe)
        self._renewal_info_ms = clock.monotonic_ms() + RENEWAL_INFO_FIRST_MS
        self._stage = OrderStage.NONE
        self._load_error: str | None = None
        self._lock = asyncio.Lock()
        self._writing = asyncio.Lock()
        """Held while an order writes files or ports are opened, so that this is not cancelled."""
        self._scheduler = Scheduler(runner, self._next_job)
        self._reopen_ms = 0
        self._is_requested = False
        """Whether the owner has asked for the orders that are due, whatever the clock's state."""
        self._ordering: str | None = None
        self._is_stopped = False
        self._checks = 0

    async def start(self) -> None:
        """Resume with the saved settings. Failures are reported by `errors`."""
        await asyncio.to_thread(self._load)
        await self.store.load()
        if self.settings is not None:
            await self.monitor.load()
        async with self._paused():
            pass

    def _load(self) -> None:
        path = self._directory / SETTINGS_NAME
        try:
            self.settings = _read_settings(path)
        except FileNotFoundError:
            pass
        except _UNREADABLE as error:
            self._load_error = said(
                t"{path} can't be read ({error:message}). Set the domain again."
            )
            log.error("%s", self._load_error)

    async def stop(self, drain_seconds: float) -> None:
        self._is_stopped = True
        async with self._paused():
            await self.ports.close(drain_seconds)

    @contextlib.asynccontextmanager
    async def _paused(self) -> AsyncIterator[None]:
        """Stop the scheduler during the block, then apply the settings. Raises DataDirError."""
        async with self._lock:
            try:
                async with self._writing:
                    await self._scheduler.stop()
                    self._ordering = None
                await self.monitor.stop()
                yield
            except OSError as error:
                raise self._write_error(error) from error
            finally:
                domain = "" if self.settings is None else self.settings.domain
                self._hosts.own = self._hosts.own._replace(domain=domain)
                if self.settings is not None and not self._is_stopped:
                    self.ports.use_domain(self.settings.domain)
                    self._reopen_ms = self._clock.monotonic_ms() + REOPEN_MS
                    self._scheduler.start()
                    async with self._writing:
                        await self.ports.open(self)
                    self.monitor.start(self.settings.domain)

    @contextlib.asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        """Keep the ports open during the block, even if no domain is set."""
        self._checks += 1
        try:
            await asyncio.shield(self._open_or_close_ports())
            yield
        finally:
            self._checks -= 1
            await asyncio.shield(self._open_or_close_ports())

    async def _open_or_close_ports(self) -> None:
        async with self._lock, self._writing:
            if self._checks and not self._is_stopped:
                await self.ports.open(self)
            elif self.settings is None:
                await self.ports.close(0)

    # --- changes

    async def change(self, edit: Callable[[HttpsSettings], HttpsSettings]) -> None:
        """Save the edited settings and retry what has failed. Raises BadRequest or DataDirError."""

        def edited() -> HttpsSettings:
            return validated(edit(self.settings or HttpsSettings()))

        pem = edited().ca_certificate  # invalid settings must not interrupt an order
        if pem and not await asyncio.to_thread(is_certificate_bundle, pem):
            raise BadRequest("The CA certificate must be a certificate in PEM format, with no key.")
        await self._require_support(edited())
        self._hosts.check_domain(self._catalog, edited().domain)
        async with self._paused():
            settings = edited()
            await asyncio.to_thread(self._save, settings)
            self.settings, self._load_error = settings, None
            self._make_due(force=False)
        await self._share_domain()

    async def _share_domain(self) -> None:
        try:
            await self._hosts.share()
        except GarageLiteError as error:
            log.warning("The other nodes will learn of the domain later: %s", error.message)

    async def _require_support(self, new: HttpsSettings) -> None:
        """Refuse what the installed lego can't do, unless it is set already. Raises BadRequest."""
        old, build = self.settings, await self.lego.build()
        if not new.email and (old is None or old.email) and (build or DEBIAN).needs_email:
            raise BadRequest("Enter an email address. lego needs one before version 4.30.")
        is_new = old is None or old.dns_credentials != new.dns_credentials
        if is_new and build and (problem := build.provider_problem(new)):
            raise BadRequest(problem)

    async def expect_forwarding(self) -> None:
        """Keep the console on port 80 from the internet from now on, because the owner is about to
        forward that port. Raises DataDirError."""
        self.ports.restrict_http_port()
        try:
            await asyncio.to_thread(self._make_directory)
        except OSError as error:
            raise self._write_error(error) from error

    def _write_error(self, error: OSError) -> DataDirError:
        return DataDirError(said(t"can't write to {self._directory}: {error.strerror:message}"))

    def _make_directory(self) -> None:
        self._directory.mkdir(mode=0o700, exist_ok=True)
        make_directory_durably(self._files, str(self._directory))

    def _save(self, settings: HttpsSettings) -> None:
        self._make_directory()
        content = dumps(pack(settings), indent=2)
        replace_whole(self._files, str(self._directory), SETTINGS_NAME, content)

    async def remove(self) -> None:
        """Close the ports, and delete the settings, certificates and accounts. The folder stays,
        because it keeps the console off port 80, which the router may still forward."""

        def delete() -> None:
            remove_tree(self._directory / SETTINGS_NAME)
            if self._directory.exists():
                self._files.sync_directory(str(self._directory))

        async with self._paused():
            await asyncio.to_thread(delete)
            self.settings = self._load_error = None
            await self.ports.close(0)
            await self.ports.forwarding.close()
            await self.monitor.clear()
            await self.store.clear()
            await asyncio.to_thread(remove_tree, self._directory / "lego")
        await self._share_domain()

    async def retry(self, *, force: bool) -> None:
        """Retry now what has failed, or with `force` order everything again. Raises BadRequest."""
        async with self._lock, self._writing:
            if self.settings is None:
                raise BadRequest("No domain is set. Set one with `garage-lite domain set`.")
            await self.ports.open(self)
            self._make_due(force=force)
            self._scheduler.wake()
        if self.monitor.history.alert:
            self.monitor.confirm(await self.ports.observe(self.monitor.history.domain))

    def _make_due(self, *, force: bool) -> None:
        now_ms, self._is_requested = self._clock.now_ms(), True
        for name in self._needed():
            record = self.store.record(name)
            if force or record.retry_ms:
                self.store.records[name] = replace(record, retry_ms=now_ms)

    # --- status

    async def has_lego(self) -> bool:
        return await asyncio.to_thread(self.lego.program) is not None

    def websites(self) -> list[tuple[str, str]]:
        """Return the alias and the public host name of each website, the oldest bucket first."""
        if self.settings is None:
            return []
        buckets = [each for each in self._catalog.buckets() if each.website.value is not None]
        lost = {(each.alias, each.host) for each in self._conflicts()}
        return [
            (alias, host)
            for bucket in sorted(buckets, key=lambda each: each.created_ms)
            for alias, is_set in bucket.aliases.items()
            if is_set and (host := site_host(self.settings.domain, alias))
            if (alias, host) not in lost
        ]

    def _conflicts(self) -> list[HostConflict]:
        return all_conflicts(self._catalog, self._hosts.rules())

    def public_websites(self) -> list[dict[str, str | None]] | None:
        """Return the websites with their addresses, or None if no domain is set."""
        found = [{"alias": a, "host": host, "url": self.url(host)} for a, host in self.websites()]
        return None if self.settings is None else found

    def _wanted(self) -> list[str]:
        if self.settings is None:
            return []
        return names.needed_certificates(self.settings, (alias for alias, _ in self.websites()))

    def _needed(self) -> list[str]:
        return self._wanted()[: names.CERTIFICATES_MAX]

    def certificates(self) -> list[CertificateStatus]:
        found, now_ms = [], self._clock.now_ms()
        for name in self._needed():
            assert self.settings is not None
            record = self.store.record(name)
            due_ms = max(record.due_ms(self.settings.directory_url, now_ms), now_ms)
            is_busy = due_ms == now_ms or name == self._ordering
            found.append(CertificateStatus(name, record, now_ms if is_busy else due_ms, is_busy))
        return found

    def errors(self) -> list[str]:
        """Return what is wrong, apart from single certificates."""
        found = [self._load_error, self.ports.https_error, self.ports.http_error]
        found.append(self.monitor.history.alert)
        found += [each.text for each in self._conflicts()[:ALERTS_MAX]]
        if (excess := len(self._wanted()) - names.CERTIFICATES_MAX) > 0:
            found.append(
                said(
                    t"A node keeps at most {names.CERTIFICATES_MAX} certificates. Website names"
                    t" without one: {excess}."
                )
            )
        return [error for error in found if error]

    def problems(self) -> tuple[tuple[str, str], ...]:
        """Return the name of a certificate, "dns" or "", and the reason for each alert."""
        general = self._load_error or self.ports.https_error
        found = [("", general)] if general else []
        if alert := self.monitor.history.alert:
            found.append(("dns", alert))
        domain = "" if self.settings is None else self.settings.domain
        essential = (domain, f"*.{domain}", console_host(domain))
        found += [
            (each.name, each.record.alert_text(each.name, self._clock.now_ms()))
            for each in self.certificates()
            if each.record.needs_alert(is_essential=each.name in essential)
        ]
        return tuple(found[:ALERTS_MAX])

    def url(self, host: str | None) -> str | None:
        """Return the address of a public host, if it works."""
        if host is None or not self.ports.is_open or not self.store.covers(host):
            return None
        port = self.ports.public_port
        return f"https://{host}" if port == 443 else f"https://{host}:{port}"

    def s3_url(self) -> str | None:
        return None if self.settings is None else self.url(self.settings.domain)

    def site_url(self, alias: str) -> str | None:
        if self.settings is None:
            return None
        host = site_host(self.settings.domain, alias)
        lost = self._hosts.rules().conflicts([alias], self._catalog.claim)
        return None if any(each.host == host for each in lost) else self.url(host)

    def console_url(self) -> str | None:
        return self.url(self.console_host)

    @property
    def console_host(self) -> str | None:
        """The console's public name, if the owner has asked for one."""
        if self.settings is None or not self.settings.public_console:
            return None
        return console_host(self.settings.domain)

    # --- orders

    async def _next_job(self, now_ms: int | None) -> Job | float:
        async with self._writing:
            if self._clock.monotonic_ms() >= self._reopen_ms:
                self._reopen_ms = self._clock.monotonic_ms() + REOPEN_MS
                await self.ports.open(self)
            if now_ms is not None:
                await self.store.prune(self._needed())
        if now_ms is not None and self._clock.monotonic_ms() >= self._renewal_info_ms:
            self._renewal_info_ms = self._clock.monotonic_ms() + RENEWAL_INFO_MS
            await self._follow_renewal_info(now_ms)
        name = next((each.name for each in self.certificates() if each.is_busy), None)
        self._is_requested &= name is not None
        if name is None or (now_ms is None and not self._is_requested):
            return POLL_SECONDS
        self._ordering, self._stage = name, OrderStage.WAITING
        return Job(
            said(t"Certificate {name}"), partial(self._order, name), partial(self._finish, name)
        )

    async def _follow_renewal_info(self, now_ms: int) -> None:
        """Make the certificates due that the authority wants replaced, such as revoked ones."""
        assert self.settings is not None
        ids, due = {}, []
        for each in self.certificates():
            if not each.is_busy and not each.record.retry_ms:
                try:
                    if renewal_id := read_leaf(await self.store.pem(each.name)).renewal_id:
                        ids[each.name] = renewal_id
                except ValueError:
                    due.append(each.name)  # its file is damaged
        times = await suggested_times(self.settings, ids) if ids else {}
        for name in due + [name for name, start_ms in times.items() if start_ms <= now_ms]:
            log.info("The certificate for %s is renewed early", name)
            self.store.records[name] = replace(self.store.record(name), retry_ms=now_ms)

    async def _order(self, name: str) -> None:
        """Make one attempt."""
        store, before, settings = self.store, self.store.record(name), self.settings
        assert settings is not None
        try:
            async with self._writing:
                store.records[name] = before.attempted(self._clock.now_ms())
                await store.save()
            if not await self._copy_from_peer(settings, name):
                issued = await self._obtain(settings, name)
                if issued.expires_ms <= self._clock.now_ms():
                    raise OrderFailed("The new certificate seems expired. Check this node's clock.")
                record = CertificateRecord(
                    self._clock.now_ms(), issued.expires_ms, settings.directory_url
                )
                async with self._writing:
                    await store.install(name, issued, record)
                log.info("Obtained a certificate for %s", name)
                await self.ports.peers.announce(name)
        except asyncio.CancelledError:
            if store.record(name).retry_ms:
                store.records[name] = before
                with contextlib.suppress(OSError):  # the saved record only delays the next attempt
                    await store.save()
            raise
        except OrderFailed as error:
            self._record_failure(name, error)
        except (OSError, ConfigError) as error:
            self._record_failure(
                name, OrderFailed(said(t"The node can't store it: {error:message}."))
            )

    async def _finish(self, name: str, _: JobState, unexpected: str | None) -> None:
        if unexpected is not None:
            self._record_failure(name, OrderFailed(unexpected))
        try:
            if self.store.record(name).error:
                await self.store.save()
        finally:
            self._ordering = None

    def _record_failure(self, name: str, error: OrderFailed) -> None:
        record, now_ms = self.store.record(name), self._clock.now_ms()
        if error.message != record.error or not error.is_local:
            log.warning("No certificate for %s: %s", name, error.message)
        self.store.records[name] = (
            record.postponed(error.message, now_ms)
            if error.is_local
            else record.failed(error.message, now_ms, is_rate_limited=error.is_rate_limited)
        )

    async def _obtain(self, settings: HttpsSettings, name: str) -> Issued:
        """Order a certificate. A website's own domain may be with another DNS provider, so HTTP-01
        is tried for it if DNS-01 fails."""
        http_error = self.ports.http_error
        if settings.challenge == HTTP_01:
            if http_error:
                raise OrderFailed(
                    said(t"{HTTP_01} needs the HTTP port. {http_error:message}"), is_local=True
                )
            return await self.lego.obtain(settings, name, HTTP_01)
        try:
            return await self.lego.obtain(settings, name, DNS_01)
        except OrderFailed as first:
            is_final = first.is_local or first.is_rate_limited or http_error
            if is_final or is_under(name, settings.domain):
                raise
            try:
                return await self.lego.obtain(settings, name, HTTP_01)
            except OrderFailed as second:
                both = said(
                    t"With {DNS_01}: {first.message:message} With {HTTP_01}:"
                    t" {second.message:message}"
                )
                raise OrderFailed(both) from second

    # --- other nodes

    async def _copy_from_peer(self, settings: HttpsSettings, name: str) -> bool:
        """Install another node's newer certificate, or return False when it is this node's turn to
        order. Separate orders would overwrite each other's DNS records and reach rate limits."""
        peers, deadline_ms = self.ports.peers, self._clock.monotonic_ms() + PEER_WAIT_MS
        while True:
            offers = await peers.offers(name, settings.directory_url)
            for offer in sorted(offers.values(), key=lambda each: -each.obtained_ms):
                try:
                    if offer.pem and await self._accept(name, offer):
                        return True
                except (ValueError, ConfigError) as error:
                    log.warning("Another node's certificate for %s is damaged: %s", name, error)
            if not must_wait(peers.node, offers) or self._clock.monotonic_ms() >= deadline_ms:
                self._stage = OrderStage.ORDERING
                return False
            await asyncio.sleep(PEER_POLL_SECONDS)

    async def _accept(self, name: str, offer: Offer) -> bool:
        issued = Issued(offer.pem, read_leaf(offer.pem).expires_ms)
        record = CertificateRecord(offer.obtained_ms, issued.expires_ms, offer.directory_url)
        if not record.supersedes(self.store.record(name), self._clock.now_ms()):
            return False
        async with self._writing:
            await self.store.install(name, issued, record)
        log.info("Copied the certificate for %s from another node", name)
        return True

    async def answer_peer(self, question: Any) -> Any:
        """Answer a question of peers.py."""
        match question:
            case ["challenge", str(token)]:
                return await asyncio.to_thread(self.lego.challenge_response, token)
            case ["probe", str(token)]:
                return token in self.ports.probe.foreign_tokens
            case ["certificate", str(name)] if self.settings and name in self._needed():
                url, record = self.settings.directory_url, self.store.record(name)
                stage = self._stage if name == self._ordering else OrderStage.NONE
                is_current = record.directory_url == url and not record.retry_ms
                pem = await self.store.pem(name) if is_current else b""
                return list(Offer(url, int(stage), record.obtained_ms, pem))
            case ["issued", str(name)] if (record := self.store.record(name)).error:
                self.store.records[name] = replace(record, retry_ms=self._clock.now_ms())
                self._scheduler.wake()
        return None
