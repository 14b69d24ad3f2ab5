"""Opens and closes a running node's listeners for clients, administrators and browsers.

Each listener is given only the components that it needs. This module must not know how the node is
started.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import logging
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from garage_lite.config import Config
from garage_lite.config.secret_files import is_own_secret
from garage_lite.core.metrics import Counter
from garage_lite.core.net.mesh.dial_back import DIAL_BACK, DialBack
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.session import JSON_API, operations_handler
from garage_lite.core.tasks import in_background
from garage_lite.core.workers import key_uses
from garage_lite.core.workers.loop_lag import LoopLag
from garage_lite.core.workers.registry import Workers
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.node import Node
from garage_lite.server.admin_context import admin_context
from garage_lite.server.auto_update import Updaters, add_auto_update
from garage_lite.server.node_admins import add_node_admins
from garage_lite.server.otlp import SpanExporter, tracing
from garage_lite.server.services import (
    add_alerts,
    add_dynamic_dns,
    add_folder_jobs,
    add_friends,
    add_imports,
    lazy_mirrors,
    monitoring,
)
from garage_lite.server.smart import watch_smart
from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.backup.api.file_operations import continue_restores
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.service import SOURCE_OPERATION, BackupService
from garage_lite.services.certificates import HTTPS_PEER
from garage_lite.services.certificates.operations import answer_peer
from garage_lite.services.export.operations import export_operations
from garage_lite.services.notifications.sender import deliver_events
from garage_lite.services.operations import AllServices
from garage_lite.system import anonymous_bytes, environment
from garage_lite.systemd import SystemdNotifier
from garage_lite.web.admin.handlers import network
from garage_lite.web.admin.handlers.bucket_restore import continue_bucket_restores
from garage_lite.web.admin.handlers.cluster import STATUS_FACT, health, status_for_peers
from garage_lite.web.admin.handlers.former_nodes import share_settled_nodes
from garage_lite.web.admin.handlers.health_probes import with_node_names
from garage_lite.web.admin.metrics import MetricSources, metrics_text
from garage_lite.web.admin.operations import bound_operations, call
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.service import AdminEndpoint
from garage_lite.web.console.listener import ConsoleListeners
from garage_lite.web.console.state.context import AttachedNode
from garage_lite.web.console.state.traffic_history import TrafficHistory
from garage_lite.web.http.middleware import Service, TracedService
from garage_lite.web.http.server import HttpListener, open_listener
from garage_lite.web.http.tls import Certificate, watch_certificates
from garage_lite.web.s3.protocol.context import S3Context, S3Settings
from garage_lite.web.s3.protocol.link_state import LinkState
from garage_lite.web.s3.service import S3Service
lazy from garage_lite.server.https import PublicServices, start_https
lazy from garage_lite.server.undervoltage import VoltageWatcher
lazy from garage_lite.services.backup.api.remote import SourceServer
lazy from garage_lite.services.certificates.service import HttpsService
lazy from garage_lite.services.provisioning.startup import provisioned
lazy from garage_lite.services.transfer.mirror.service import Mirrors
lazy from garage_lite.web.converter import Converter
lazy from garage_lite.web.k2v.context import K2vContext
lazy from garage_lite.web.k2v.service import K2vService
lazy from garage_lite.web.site.service import UNIX_SOCKET_MODE, SiteContext, SiteService

log = logging.getLogger(__name__)

StatusSource = Callable[[], Mapping[str, Any]]
_Instruments = tuple[MetricSources, SpanExporter | None]
_TITLES: Final = {"api_admin": "Admin API", "api_s3": "S3 API", "api_k2v": "K2V API", "web": "Web"}
"""Span title for each listener, keyed by the prefix of its metrics."""
DRAIN_SECONDS: Final = 5.0
QUORUM_SECONDS_MAX: Final = 5.0
STATUS_REFRESH_SECONDS: Final = 10.0
"""Interval between refreshes of the node status sent to peers, which includes disk usage."""


@contextlib.asynccontextmanager
async def open_listeners(
    node: Node,
    mesh: Mesh,
    notifier: SystemdNotifier,
    console_listeners: ConsoleListeners,
    updaters: Updaters,
    dispatcher: Dispatcher | None = None,
) -> AsyncIterator[None]:
    """Start serving admin operations over RPC, the Admin API with the console, S3, websites and
    K2V.

    They open in this order and close in reverse. Console ports that were already open stay open.
    """
    config, console, admin = node.config, console_listeners.console, admin_context(node, mesh)
    clock, entropy = node.platform.clock, node.platform.entropy
    backups = BackupService(Host(), node, admin.facts.hostname, console.account.directory)
    backups.offsite_limits = [(node.workers.peer_rate, mesh.uplink_bucket)]
    console_listeners.http_port = config.https.http_bind_addr.port
    opened: asyncio.Future[_Instruments] = asyncio.Future()
    s3 = _s3_context(node, admin, opened)
    https = Lazy(partial(_start_https, node, s3, console_listeners, opened))
    imports, mirrors = add_imports(node, admin, console.privileged), lazy_mirrors(node, mesh, admin)
    _add_services(admin.services, console_listeners, backups, https, mirrors)
    folder_jobs = add_folder_jobs(node, admin, s3, console.audit)
    add_node_admins(admin, console.account)
    alerts = await add_alerts(node, admin, dispatcher)
    dynamic_dns, auto_update = add_dynamic_dns(node, mesh, admin), add_auto_update(admin, updaters)
    async with contextlib.AsyncExitStack() as stop:
        certificates = await stop.enter_async_context(_certificates(config, notifier))
        source = await stop.enter_async_context(_backup_source(backups, node))
        if not node.platform.is_trial_restore:
            await stop.enter_async_context(in_background(deliver_events(admin)))
        await stop.enter_async_context(in_background(watch_smart(node.disks, console.privileged)))
        await stop.enter_async_context(_watching_voltage(node, admin))
        await stop.enter_async_context(_saving_key_uses(node, admin))
        await stop.enter_async_context(_checking_copy(node))
        _serve_peers(node, mesh, https, source, admin)
        node_status = await stop.enter_async_context(_publishing_status(mesh, admin))
        traced = tracing(config.admin.trace_sink, node.key.node.hex()[:16], clock, entropy)
        spans = await stop.enter_async_context(traced)
        if spans is not None:
            node.cluster.endpoints.enable_tracing(spans.tracer)
        measured = _measured(node, node_status, spans)
        context = replace(admin, metrics_text=partial(metrics_text, admin, measured))
        api = AdminEndpoint(context)
        _instrument(api, "api_admin", measured, spans)
        history = TrafficHistory(node.platform.clock, measured.listeners.values)
        node.workers.runner.add(history, at_once=True)
        node.workers.check_after_start()
        await stop.enter_async_context(add_friends(node, mesh, admin, backups))
        # Jobs start after the last worker was added, so that they don't change the workers' ids.
        await stop.enter_async_context(in_background(backups.run_schedule()))
        stop.enter_context(console.running(AttachedNode(api, context, s3, history)))
        for name, address in _console_addresses(config):
            await stop.enter_async_context(
                console_listeners.listen(address, certificates.get(name))
            )
        await _wait_for_quorum(admin, mesh)
        await stop.enter_async_context(_provisioned(admin))
        await stop.enter_async_context(mirrors.running(lambda service: service.stop()))
        await _open_client_listeners(stop, node, s3, certificates, measured, spans, https)
        opened.set_result((measured, spans))
        if console_listeners.has_public_port:
            await https.get()
        for service in (folder_jobs, imports, dynamic_dns, auto_update):
            await stop.enter_async_context(service)
        await _continue_restores(admin)
        _start_port_mapping(stop, admin)
        await stop.enter_async_context(monitoring(alerts, HealthMonitor(admin)))
        yield


async def _continue_restores(admin: AdminContext[AllServices]) -> None:
    await continue_restores(admin)
    await continue_bucket_restores(admin)


def _add_services(
    services: AllServices,
    console_listeners: ConsoleListeners,
    backups: BackupService,
    https: Lazy[HttpsService],
    mirrors: Lazy[Mirrors],
) -> None:
    services.backups, services.https, services.mirrors = backups, https, mirrors
    services.console_url = console_listeners.url
    services.old_data_dates = console_listeners.console.old_data_dates


def _serve_peers(
    node: Node,
    mesh: Mesh,
    https: Lazy[HttpsService],
    backup_source: Callable[[Any], Awaitable[Any]],
    admin: AdminContext,
) -> None:
    operations = bound_operations(admin) | export_operations(admin)
    handler = operations_handler(operations | {SOURCE_OPERATION: backup_source})
    node.cluster.endpoints.serve(JSON_API, handler)
    node.cluster.endpoints.serve(HTTPS_PEER, partial(answer_peer, https))
    node.cluster.endpoints.serve(DIAL_BACK, DialBack(mesh.connector).handle)
    node.cluster.endpoints.serve(key_uses.LAST_USE, admin.key_uses.answer)


def _watching_voltage(
    node: Node, admin: AdminContext
) -> contextlib.AbstractAsyncContextManager[object]:
    if not node.platform.files.exists("/sys/bus/platform/drivers/raspberrypi-firmware"):
        return contextlib.nullcontext()
    top = node.config.metadata_dir
    state = JobFiles(node.monitored_files, f"{top}/undervoltage", marker=f"{top}/metalog")
    watcher = VoltageWatcher(node.platform.files, node.platform.clock, state)
    admin.services.voltage = watcher
    return in_background(watcher.run())


def _saving_key_uses(
    node: Node, admin: AdminContext
) -> contextlib.AbstractAsyncContextManager[None]:
    top = node.config.metadata_dir
    files = JobFiles(node.monitored_files, f"{top}/{key_uses.DIRECTORY}", marker=f"{top}/metalog")
    commits = node.metadata.commits
    return admin.key_uses.saving(files, admin.clock, node.catalog.key, lambda: commits.records)


def _checking_copy(node: Node) -> contextlib.AbstractAsyncContextManager[object]:
    time_us = node.platform.cluster_time_us or node.platform.clock.now_us
    return in_background(node.workers.copy_check.run(time_us))


def _start_port_mapping(stop: contextlib.AsyncExitStack, admin: AdminContext) -> None:
    if admin.router_port is not None and not admin.facts.is_trial_restore:
        admin.router_port.start(partial(network.is_port_mapping_enabled, admin))
        stop.push_async_callback(admin.router_port.stop)


async def _open_client_listeners(
    stop: contextlib.AsyncExitStack,
    node: Node,
    s3: S3Context,
    certificates: Mapping[str, Certificate],
    measured: MetricSources,
    spans: SpanExporter | None,
    https: Lazy[HttpsService],
) -> None:
    """Open the configured S3, website and K2V listeners, and register their shutdown and that of
    `https` in `stop`."""
    config = node.config
    listeners: list[HttpListener | HttpsService] = []
    stop.push_async_callback(
        lambda: drain_concurrently([*listeners, *filter(None, [https.loaded])], node.workers)
    )

    async def serve(
        service: Service, section: str, name: str, address: object, unix_mode: int | None = None
    ) -> None:
        listener = await open_listener(
            service,
            [str(address)],
            node.platform.clock,
            node.platform.entropy,
            log_requests=config.log_requests,
            trusted_proxies=config.trusted_proxies,
            unix_mode=unix_mode,
            certificate=certificates.get(section),
        )
        listeners.append(listener)
        _instrument(listener, name, measured, spans)

    if (address := config.s3_api.api_bind_addr) is not None:
        await serve(S3Service(s3), "s3_api", "api_s3", address)
        log.info("S3 API listens on %s", address)
    if config.s3_web is not None:
        address = config.s3_web.bind_addr
        await serve(SiteService(_site_context(node)), "s3_web", "web", address, UNIX_SOCKET_MODE)
        log.info("Websites are served on %s", address)
    if config.k2v_api is not None:
        await serve(_k2v_service(node, s3), "k2v_api", "api_k2v", config.k2v_api.api_bind_addr)
        stop.callback(node.k2v.end_polls)
        log.info("K2V API listens on %s", config.k2v_api.api_bind_addr)


async def _start_https(
    node: Node,
    s3: S3Context,
    console_listeners: ConsoleListeners,
    opened: asyncio.Future[_Instruments],
) -> HttpsService:
    """Start the HTTPS service once the configured listeners are open, which take precedence."""
    measured, spans = await asyncio.shield(opened)

    def instrument(service: S3Service | SiteService, name: str) -> Service:
        service.counts = measured.listeners.setdefault(name, service.counts)
        return service if spans is None else TracedService(service, spans.tracer, _TITLES[name])

    services = PublicServices(s3, _site_context(node), instrument)
    return await start_https(node, console_listeners, services)


async def drain_concurrently(
    listeners: Iterable[HttpListener | HttpsService], workers: Workers
) -> None:
    """Drain all listeners and stop the workers concurrently, within one DRAIN_SECONDS period.

    If they were drained in sequence, a few stalled clients could make shutdown take several times
    as long.
    """
    ends = [listener.stop(DRAIN_SECONDS) for listener in listeners]
    await asyncio.gather(workers.stop(), *ends)


def _provisioned(admin: AdminContext) -> contextlib.AbstractAsyncContextManager[None]:
    if not (path := environment().get("GARAGE_LITE_PROVISION_FILE")):
        return contextlib.nullcontext()
    return provisioned(admin, partial(call, admin), path)


async def _wait_for_quorum(admin: AdminContext, mesh: Mesh) -> None:
    """Wait until requests can reach a quorum, or until every known peer has been tried.

    While a restarting node is not yet listening, its clients fail over to another node. They would
    treat an error response as final.
    """
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(QUORUM_SECONDS_MAX):
            while True:
                if health(admin).status != "unavailable" or mesh.book.has_tried_all():
                    return
                await asyncio.sleep(0.05)


@contextlib.asynccontextmanager
async def _backup_source(
    backups: BackupService, node: Node
) -> AsyncIterator[Callable[[Any], Awaitable[Any]]]:
    """Yield the handler of the requests of `backup create`, which is loaded by the first one."""

    async def load() -> SourceServer:
        await asyncio.to_thread(importlib.import_module, "garage_lite.services.backup.api.remote")
        return SourceServer(backups, node.platform.entropy)

    async def handle(request: Any) -> Any:
        return await (await server.get()).handle(request)

    server = Lazy(load)
    async with server.running(lambda loaded: loaded.stop()):
        yield handle


@contextlib.asynccontextmanager
async def _certificates(
    config: Config, notifier: SystemdNotifier
) -> AsyncIterator[dict[str, Certificate]]:
    """Load the certificates of the TLS listeners, keyed by configuration section.

    They are checked for changes periodically and on SIGHUP.
    """
    certificates: dict[str, Certificate] = {}
    for name in ("s3_api", "k2v_api", "s3_web", "admin", "console"):
        section = getattr(config, name)
        if section is not None and section.tls_certificate is not None:
            certificates[name] = await asyncio.to_thread(
                Certificate,
                section.tls_certificate,
                section.tls_key,
                allow_world_readable=config.allow_world_readable_secrets
                or config.tls_keys_of_any_mode
                or is_own_secret(section.tls_key, config.metadata_dir),
            )
    wake = asyncio.Event()

    def reload() -> None:
        notifier.reloading()
        wake.set()

    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, reload)
    async with in_background(watch_certificates(certificates.values(), wake, notifier.ready)):
        yield certificates


@contextlib.asynccontextmanager
async def _publishing_status(mesh: Mesh, admin: AdminContext) -> AsyncIterator[StatusSource]:
    """Publish this node's status to peers, and yield a function that returns the same status.

    The status is refreshed in the background, so a disk that hangs blocks no caller.
    """
    node_status = await status_for_peers(admin)

    async def refresh() -> None:
        nonlocal node_status
        while True:
            await asyncio.sleep(STATUS_REFRESH_SECONDS)
            node_status = await status_for_peers(admin)

    mesh.publish_fact(STATUS_FACT, lambda: node_status)
    mesh.publish_zones(
        lambda: sorted({role.zone for role in admin.layout.history.current.roles.values()})
    )
    async with in_background(refresh()), in_background(share_settled_nodes(mesh, admin)):
        yield lambda: node_status


def _console_addresses(config: Config) -> list[tuple[str, str]]:
    """Return the console's listen addresses, each with the section whose certificate applies."""
    addresses = {"admin": config.admin.api_bind_addr, "console": config.console.bind_addr}
    return [(name, str(address)) for name, address in addresses.items() if address is not None]


def _site_context(node: Node) -> SiteContext:
    return SiteContext(
        catalog=node.catalog,
        objects=node.objects,
        clock=node.platform.clock,
        root_domain=node.config.s3_web.root_domain if node.config.s3_web else None,
        trusted_proxies=node.config.trusted_proxies,
        host_in_metrics=node.config.s3_web is not None and node.config.s3_web.add_host_to_metrics,
        has_layout=lambda: node.layout.ready,
        rules=node.buckets.hosts.rules,
    )


def _lazy_converter(node: Node) -> Callable[[], Converter | None]:
    """The Debian package has the service's socket even where libvips is not installed."""
    chosen = environment().get("GARAGE_LITE_THUMBNAIL_SOCKET")
    paths = [chosen] if chosen else ["/run/garage-lite-thumbnail.socket", "/usr/bin/vips"]
    exists, clock = node.platform.files.exists, node.platform.clock

    @cache
    def loaded() -> Converter:
        return Converter(paths[0], clock)

    return lambda: loaded() if all(map(exists, paths)) and not loaded().is_paused() else None


def _s3_context(node: Node, admin: AdminContext, opened: asyncio.Future[_Instruments]) -> S3Context:
    async def metrics() -> str:
        measured, _ = await asyncio.shield(opened)
        return metrics_text(admin, measured)

    s3 = node.config.s3_api
    return S3Context(
        catalog=node.catalog,
        objects=node.objects,
        uploads=node.uploads,
        copies=node.copies,
        listing=node.listing,
        buckets=node.buckets,
        clock=node.platform.clock,
        entropy=node.platform.entropy,
        settings=S3Settings(
            region=s3.s3_region,
            strict_region=s3.strict_region,
            signature_v2=s3.signature_v2,
            default_cors=s3.default_cors,
            root_domain=s3.root_domain,
            more_root_domains=s3.more_root_domains,
            public_endpoint=s3.public_endpoint,
            public_endpoint_path_style=s3.public_endpoint_path_style,
            secure=s3.tls_certificate is not None,
            trusted_proxies=node.config.trusted_proxies,
            host_id=node.key.node.hex()[:16],
        ),
        links=LinkState(admin.settings, node.key.node, admin.access.tokens.hasher),
        converter=_lazy_converter(node),
        calendar=node.lifecycle.calendar,
        key_uses=admin.key_uses.latest,
        with_node_names=partial(with_node_names, admin),
        metrics=metrics if s3.public_metrics and admin.access.metrics_open else None,
        is_ready=lambda: health(admin).status != "unavailable",
        has_layout=lambda: node.layout.ready,
    )


def _k2v_service(node: Node, s3: S3Context) -> Service:
    context = K2vContext(
        catalog=node.catalog,
        k2v=node.k2v,
        clock=node.platform.clock,
        region=node.config.s3_api.s3_region,
        strict_region=node.config.s3_api.strict_region,
        key_uses=s3.key_uses,
        has_layout=lambda: node.layout.ready,
    )
    return K2vService(context)


def _instrument(
    listener: HttpListener | AdminEndpoint,
    name: str,
    measured: MetricSources,
    spans: SpanExporter | None,
) -> None:
    """Export a listener's metrics and, if tracing is enabled, trace its requests."""
    measured.listeners[name] = listener.counts
    if spans is not None:
        listener.enable_tracing(spans.tracer, _TITLES[name])


def _measured(node: Node, node_status: StatusSource, spans: SpanExporter | None) -> MetricSources:
    lag = LoopLag()
    node.workers.runner.add(lag, at_once=True)
    config = node.config
    return MetricSources(
        replication_factor=config.replication_factor or node.layout.history.current.copies,
        compression_level=config.compression_level,
        peer_status=node_status,
        loop_lag=lag.lags,
        memory_bytes=anonymous_bytes,
        website_cache=lambda: node.objects.website_cache,
        dropped_spans=spans.dropped if spans is not None else Counter("why"),
    )
