"""Runs a node as a process: startup, signal handling and graceful shutdown.

The node is ready once every listener is open. On SIGTERM or SIGINT the listeners close first, and
requests in flight get a few seconds to finish. Then the node stops. The process exits within
`STOP_SECONDS_MAX` even if shutdown hangs.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import signal
import socket
import sys
from asyncio import selector_events, sslproto
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from functools import partial
from types import FunctionType
from typing import Final

from garage_lite import __version__
from garage_lite.config import Config, require_rpc_secret
from garage_lite.config.outgoing import outgoing_settings
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.interfaces import stable_hosts
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.errors import GarageLiteError, StorageFailed
from garage_lite.core.health.backups import IS_TRIAL
from garage_lite.core.heap import give_back_free_memory, share_one_heap
from garage_lite.core.limits import (
    KIB,
    MEMORY_SMALL_BLOCKS,
)
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.net.mesh.clock_monitor import ClockMonitor
from garage_lite.core.net.mesh.local_node import PING_TIMEOUT_SECONDS, MeshSettings
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.net.rpc.peers import Cluster, Endpoints
from garage_lite.core.net.rpc.transport import cipher_in_threads
from garage_lite.core.optional import usable_cores
from garage_lite.core.tasks import cancel_and_wait, in_background
from garage_lite.core.wire.address import parse_tcp_address
from garage_lite.core.wire.members import AdmissionMode
from garage_lite.node import Node, Platform, running_node
from garage_lite.outgoing.settings import use_settings
from garage_lite.server.auto_update import Updaters, taking_updates
from garage_lite.server.cached_keys import keys_cached
from garage_lite.server.default_bucket import SetUp, ensure_defaults
from garage_lite.server.host_names import host_names
from garage_lite.server.listeners import open_listeners
from garage_lite.server.memory import bounded_heap
from garage_lite.server.restarts import restart_when_writable, until_joining
from garage_lite.server.volumes import (
    check_directories,
    has_metadata,
    require_metadata,
    usable_directories,
    warn_of_file_systems,
)
from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.services.backup.host import Host, is_trial_restore
from garage_lite.system import (
    SystemClock,
    SystemEntropy,
    environment,
    exit_now,
    pause,
    raise_open_files_limit,
    release_program_pages,
    systemd_notifier,
)
from garage_lite.systemd import SystemdNotifier
from garage_lite.updates.program import (
    RESTART_SIGNAL,
    START_AGAIN,
    InstallKind,
    installed_as,
    notify_launcher,
)
from garage_lite.updates.trial import watching_trial
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.listener import ConsoleListeners
from garage_lite.web.console.state.context import Console
from garage_lite.web.http.ciphers import prefer_fastest_cipher
lazy from garage_lite.server.discovery import Discovery, configured_registries

log = logging.getLogger(__name__)

RECEIVE_BYTES: Final = 64 * KIB
TLS_RECEIVE_BYTES: Final = 32 * KIB
"""Two TLS records. Every new connection gets a buffer of this size."""
STOP_SECONDS_MAX: Final = 9.5
"""Maximum time from the stop signal to process exit."""
DEFAULT_THREADS_MAX: Final = 20
"""A thread starts only when all others are busy. About a dozen tasks, such as the writers of the
loss record and of the audit log, each hold one while their disk hangs."""
THREADED_CIPHER_CORES_MIN: Final = 4
"""With at least this many cores, one core can encrypt peer traffic while another serves
requests."""
CLOCK_FLOOR_US: Final = 1_735_689_600_000_000
"""2025-01-01, which predates this program. A clock that shows an earlier time was never set."""


def run_server(
    config: Config,
    *,
    single_node: bool = False,
    default_bucket: str | None = None,
    default_access_key: tuple[str, str] | None = None,
    set_up: SetUp | None = None,
    on_ready: Callable[[], None] = lambda: None,
) -> int:
    """Run the node until SIGTERM or SIGINT and return the exit status. Errors are printed to
    stderr. `on_ready` is called when every listener is open."""
    for warning in config.warnings:
        log.warning("%s", warning)
    tune_interpreter()
    defaults = partial(
        ensure_defaults, bucket_name=default_bucket, access_key=default_access_key, set_up=set_up
    )
    try:
        with explaining(config.metadata_dir):
            return asyncio.run(_serve(config, single_node, defaults, on_ready))
    except GarageLiteError as error:
        sys.stderr.write(f"Error: {startup_error_message(error)}\n")
        return 1


def startup_error_message(error: GarageLiteError) -> str:
    """Return the message for a startup error, with repair advice if the metadata is damaged."""
    if isinstance(error, StorageFailed):
        return (
            f"{error.message.rstrip('.')}. Run `garage-lite doctor` to see what is damaged, and "
            "`garage-lite doctor --repair` to repair it where possible"
        )
    return error.message


def tune_interpreter() -> None:
    """Adjust interpreter defaults that are too slow or use too much memory on a small board."""
    share_one_heap()
    _drop_function_annotations()
    raise_open_files_limit()
    prefer_fastest_cipher()
    # Switch threads often, so that a busy background thread does not delay requests.
    sys.setswitchinterval(0.0005)
    gc.set_threshold(50_000, 20, 50)
    # Each socket read allocates this much before it knows how much data has arrived. With asyncio's
    # default of 256 KiB, 100 concurrent uploads use 140 MB instead of 117 MB.
    selector_events._SelectorTransport.max_size = RECEIVE_BYTES  # type: ignore[attr-defined]
    # With asyncio's default of 256 KiB, 100 clients would use 25 MiB.
    sslproto.SSLProtocol.max_size = TLS_RECEIVE_BYTES
    cipher_in_threads(usable_cores() >= THREADED_CIPHER_CORES_MIN)


def _drop_function_annotations() -> None:
    """Free 5 MiB in a node that runs from source. The built programs are compiled without them.

    Python keeps a second function for each annotated one, and a node never calls it.
    """
    for each in gc.get_objects():
        if type(each) is FunctionType:
            each.__annotate__ = None


def widen_default_executor() -> None:
    """Leave threads for the console, mail and DNS lookups while a disk hangs."""
    asyncio.get_running_loop().set_default_executor(
        ThreadPoolExecutor(DEFAULT_THREADS_MAX, "asyncio")
    )


async def _serve(
    config: Config,
    single_node: bool,
    defaults: Callable[[Node], AbstractAsyncContextManager[None]],
    on_ready: Callable[[], None],
) -> int:
    stopping = install_signal_handlers()
    widen_default_executor()
    notifier = systemd_notifier()
    files, clock, entropy = LocalFiles(), SystemClock(), SystemEntropy()
    require_metadata(files, config)
    with locked(config.metadata_dir, to_serve=True):
        guard = OriginCheck([socket.gethostname()], config.console.public_url)
        console = Console(files, config.metadata_dir, clock, entropy, guard)
        console.account.setup_code()
        console_listeners = ConsoleListeners(console)
        restart = stopping.restart if notifier.is_supervised else None
        is_first_start = True
        async with (
            taking_updates(console, stopping.is_set) as updaters,
            console_listeners.listen_all(notifier.inherited_sockets),
        ):
            while not stopping.is_set() or is_first_start:
                async with (
                    serving(
                        config, console_listeners, updaters, notifier, single_node, defaults
                    ) as node,
                    in_background(restart_when_writable(node, restart)),
                ):
                    if is_first_start:
                        notifier.ready()
                        notify_launcher()
                        on_ready()
                    is_first_start = False
                    await _until_stop_or_restart(node, stopping, notifier)
                del node  # The next start then frees its memory.
        await console.flush()
    log.info("Stopped")
    return stopping.status


async def _until_stop_or_restart(
    node: Node, stopping: ShutdownEvent, notifier: SystemdNotifier
) -> None:
    waits = [asyncio.create_task(stopping.wait()), asyncio.create_task(until_joining(node))]
    try:
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_and_wait(*waits)
    if stopping.is_set():
        log.info("Stopping")
        notifier.stopping()


class ShutdownEvent(asyncio.Event):
    """An event that is set when this process is asked to shut down."""

    status = 0
    """The exit status of the process."""

    def set(self) -> None:
        if not self.is_set():
            signal.signal(signal.SIGALRM, self._force_exit)
            signal.setitimer(signal.ITIMER_REAL, STOP_SECONDS_MAX)
        super().set()

    def _force_exit(self, *_: object) -> None:
        """Exit after the shutdown deadline. Nothing is lost, because acknowledged writes are
        already durable."""
        try:
            log.warning("The node did not stop in time, so the process is exiting anyway")
        finally:
            exit_now(self.status)

    def restart(self) -> None:
        """Shut down with the status that makes a new version of the program start, unless the
        process is stopping already."""
        if not self.is_set():
            self.status = START_AGAIN
            self.set()

    def stop(self) -> None:
        """Shut down for good, even if a restart has begun."""
        self.status = 0
        self.set()


def install_signal_handlers() -> ShutdownEvent:
    """Install the signal handlers and return the event that they set."""
    shutdown = ShutdownEvent()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, shutdown.stop)
    # Until the node's listeners take this signal over, there is nothing to reload.
    loop.add_signal_handler(signal.SIGHUP, log.info, "Nothing to reload: the node is not running")
    if installed_as() is InstallKind.ONE_FILE:
        loop.add_signal_handler(RESTART_SIGNAL, shutdown.restart)
    return shutdown


@contextlib.asynccontextmanager
async def serving(
    config: Config,
    console_listeners: ConsoleListeners,
    updaters: Updaters,
    notifier: SystemdNotifier,
    single_node: bool = False,
    prepared: Callable[[Node], AbstractAsyncContextManager[None]] = lambda _: nullcontext(),
    alerts: Dispatcher | None = None,
    card_dir: str | None = None,
) -> AsyncIterator[Node]:
    """Run a node with all its listeners open.

    The caller must hold the lock on the metadata directory. `prepared` is entered before the
    listeners open. Raises GarageLiteError or OSError.
    """
    files, clock, entropy = LocalFiles(), SystemClock(), SystemEntropy()
    console_listeners.request_log.configure(config.log_requests, config.trusted_proxies)
    await asyncio.to_thread(_configure_outgoing, config)
    if trial := await asyncio.to_thread(is_trial_restore, Host(), config):
        log.warning("%s", IS_TRIAL)
        config = _isolated(config)
    settings, discovery = mesh_settings(config), _discovery(config)
    usable = await usable_directories(config, survey := DirectorySurvey())
    await asyncio.to_thread(check_directories, files, usable)
    warnings = await asyncio.to_thread(warn_of_file_systems, files, usable)
    is_new = not has_metadata(files, config)
    key = load_or_create_node_key(files, config.metadata_dir, entropy)
    endpoints = Endpoints()
    mesh = Mesh(settings, key, endpoints, clock, entropy, partial(stable_hosts, files))
    clocks = ClockMonitor(mesh, clock, CLOCK_FLOOR_US)
    cluster = _checked_cluster(mesh, endpoints, clocks)
    platform = Platform(
        files, clock, entropy, pause, cluster, clocks.shared_us, file_system_warnings=warnings
    )
    platform = replace(platform, survey=survey, card_dir=card_dir, is_trial_restore=trial)
    async with (
        watching_trial() as update_final,
        running_node(config, key, replace(platform, update_final=update_final)) as node,
    ):
        if is_new:
            log.info(
                "Created a new, empty node in %s, which held no metadata. If you expected an"
                " existing node there, stop this one and mount its disk",
                config.metadata_dir,
            )
        node.storage.blocks.store.files.context.small_cache = ByteCache(MEMORY_SMALL_BLOCKS)
        if single_node:
            await node.layout.use_single_node(_capacity(config, node))
        async with (
            keys_cached(config),
            host_names(node, console_listeners),
            prepared(node),
            _monitored_clock(node, clocks),
            bounded_heap(),
            open_listeners(node, mesh, notifier, console_listeners, updaters, alerts),
            discovery(mesh),
            notifier.watchdog(node.metadata.is_alive),
        ):
            gc.collect()
            gc.freeze()
            release_program_pages()
            give_back_free_memory()
            log.info("Garage Lite %s is ready, node %s", __version__, key.node.hex()[:16])
            try:
                yield node
            finally:
                gc.unfreeze()  # The process may start another node.


def _configure_outgoing(config: Config) -> None:
    settings = outgoing_settings(vars(config), environment())
    if settings.ca_problem:
        log.error("%s. Only the system's authorities are trusted", settings.ca_problem)
    use_settings(settings)


def _isolated(config: Config) -> Config:
    """Return the settings of a trial restore, which neither looks for peers nor sends traces."""
    return replace(
        config,
        bootstrap_peers=(),
        consul_discovery=None,
        kubernetes_discovery=None,
        admin=replace(config.admin, trace_sink=None),
    )


def _discovery(config: Config) -> Callable[[Mesh], AbstractAsyncContextManager[None]]:
    """Return a function that runs peer discovery, if any is configured. Raises ConfigError."""
    if config.consul_discovery is None and config.kubernetes_discovery is None:
        return lambda _: nullcontext()
    registries = configured_registries(config)
    return lambda mesh: Discovery(mesh, registries, socket.gethostname()).running()


def _checked_cluster(mesh: Mesh, endpoints: Endpoints, clocks: ClockMonitor) -> Cluster:
    """Return the cluster interface, with the checks of this node's clock and id."""
    return Cluster(
        mesh.key.node,
        endpoints,
        mesh,
        clock_is_sane=clocks.is_sane,
        has_duplicate_id=mesh.warnings.has_duplicate_id,
    )


@contextlib.asynccontextmanager
async def _monitored_clock(node: Node, clocks: ClockMonitor) -> AsyncIterator[None]:
    """Keep comparing this node's clock with its newest timestamp and with its peers' clocks."""
    timestamps = node.tables.timestamps
    clocks.start(timestamps.reached_us, timestamps.newest)
    try:
        async with in_background(clocks.keep_saving(timestamps.accept_clock)):
            yield
    finally:
        await clocks.stop()


def mesh_settings(config: Config) -> MeshSettings:
    """Build the mesh settings from the configuration. Raises ConfigError."""
    public = config.rpc_public_addr
    ping_ms, call_ms = config.rpc_ping_timeout_ms, config.rpc_timeout_ms
    return MeshSettings(
        network_key=require_rpc_secret(config),
        bound=config.rpc_bind_addr,
        public=None if public is None else parse_tcp_address(public),
        subnet=config.rpc_public_addr_subnet,
        bind_outgoing=config.rpc_bind_outgoing,
        bootstrap=config.bootstrap_peers,
        mode=AdmissionMode(config.rpc_admission),
        ping_seconds=PING_TIMEOUT_SECONDS if ping_ms is None else ping_ms / 1000,
        call_seconds_max=None if call_ms is None else call_ms / 1000,
    )


def _capacity(config: Config, node: Node) -> int:
    """Return the data capacity in bytes: the configured one, or else the size of the disks."""
    configured = [directory.capacity for directory in config.data_dir if directory.capacity]
    if configured:
        return sum(configured)
    return sum(
        node.platform.files.total_bytes(directory.path)
        for directory in config.data_dir
        if not directory.read_only
    )
