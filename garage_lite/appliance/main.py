"""Runs an appliance: the console starts first, and the node starts once setup has configured it.

    <directory>/console.json, setup-code    console account (web/console/auth/account.py)
    <directory>/setup.json                  progress of the setup wizard
    <directory>/garage.toml                 the node's configuration, written by the wizard
    <directory>/offline-job.json            a requested repair (offline_jobs.py)
    <directory>/disk-job.json               the replacement or removal of a disk (disk_job.py)
    <directory>/old-data.json               the set-aside data of earlier nodes (old_data.py)

The console's ports stay open and unchanged for the lifetime of the process. If the node fails to
start or its disk is missing, the console shows the error.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import re
import socket
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from garage_lite.appliance.alerts import ApplianceAlerts
from garage_lite.appliance.backup_restore import BackupRestore
from garage_lite.appliance.card import setup_code_from_card
from garage_lite.appliance.card_copy import CardCopier
from garage_lite.appliance.console_addresses import ADMIN_PORT, open_console, without_lost_port
from garage_lite.appliance.data_locations import (
    DATA,
    METADATA,
    probe_location,
    suggest_locations,
)
from garage_lite.appliance.disk_job import DiskJobRunner
from garage_lite.appliance.disk_plan import directories
from garage_lite.appliance.disk_watch import DiskWatch
from garage_lite.appliance.join import join_cluster
from garage_lite.appliance.known_disks import keep_mounting
from garage_lite.appliance.mdns import advertising_mdns
from garage_lite.appliance.offline_jobs import JobRunner
from garage_lite.appliance.old_data import OldDataKeeper
from garage_lite.appliance.outages import Phase
from garage_lite.appliance.remounts import Remounts
from garage_lite.appliance.restore import restore_node
from garage_lite.appliance.role import assign_role
from garage_lite.appliance.settings import SettingsFile, appliance_flags
from garage_lite.appliance.setup_notice import publishing_setup_notice
from garage_lite.config import Config, load
from garage_lite.config.joined import joined_path
from garage_lite.config.outgoing import settings_of_file
from garage_lite.config.paths import typed_path
from garage_lite.config.schema import parse_config
from garage_lite.config.secret_files import RPC_SECRET_BYTES, write_secret
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.disk.unsaved_errors import write_errors
from garage_lite.core.errors import (
    CannotListen,
    ConfigError,
    DataDirError,
    DiskNotResponding,
    GarageLiteError,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.health.disks import DiskRole
from garage_lite.core.limits import KIB, STORAGE_LIMIT_BYTES_MIN
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import coded, said
from garage_lite.core.wire.pairing.invitation import Invitation, decode
from garage_lite.node import Node
from garage_lite.outgoing.settings import use_settings
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import SOCKET, Refused
from garage_lite.server.auto_update import Updaters, restarting_for_system_updates, taking_updates
from garage_lite.server.main import (
    ShutdownEvent,
    install_signal_handlers,
    serving,
    tune_interpreter,
    widen_default_executor,
)
from garage_lite.server.restarts import restart_when_writable, until_joining
from garage_lite.server.smart import why_unwatched
from garage_lite.server.volumes import protect, require_metadata, secret_paths
from garage_lite.services.backup.host import Host
from garage_lite.system import SystemClock, SystemEntropy, environment, systemd_notifier, user_id
from garage_lite.systemd import SystemdNotifier
from garage_lite.updates.package import StagedPackage
from garage_lite.updates.program import notify_launcher
from garage_lite.web.admin.api import NodeCall
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.listener import ConsoleListeners
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.machine import (
    ContinuedNode,
    DataLocation,
    HoldsOtherNode,
    SetupPlan,
)
from garage_lite.web.console.state.wizard_state import WizardEvent, WizardProgress, WizardState
lazy from garage_lite.appliance.old_disk import OldDisk

log = logging.getLogger(__name__)

CONFIG_NAME: Final = "garage.toml"
CONFIG_BYTES_MAX: Final = 64 * KIB
CARD_CODE: Final = "garage-lite-setup.txt"
RESTART_SECONDS: Final = 3.0
"""Time for the browser to load the page that announces a restart."""


@dataclass(frozen=True, slots=True)
class ApplianceOptions:
    """Startup options of an appliance."""

    directory: str
    console: Sequence[str] = (ADMIN_PORT,)
    """The console's listen addresses. The first is required, and the others are skipped if they
    can't be opened."""
    s3: str = "[::]:3900"
    rpc: str = "[::]:3901"
    web: str = "[::]:3902"
    code_files: Sequence[str] = ()
    """Files that show the setup code until the appliance is claimed."""
    caretaker: str = SOCKET
    """Socket of the privileged service, if it is installed."""
    card: str | None = None
    """Mount point of the memory card's first partition, which any computer can read. The user may
    put garage-lite.toml there, and finds the setup code there in CARD_CODE."""


def run_appliance(options: ApplianceOptions) -> int:
    """Run until SIGTERM or SIGINT and return the exit status. Errors are printed to stderr."""
    tune_interpreter()
    # Alerts and a restore connect to other servers while no node runs.
    try:
        use_settings(settings_of_file(f"{options.directory}/{CONFIG_NAME}", environment()))
    except ConfigError as error:
        log.error("%s", error.message)  # the console shows it when the node fails to start
    try:
        with explaining(options.directory):
            return asyncio.run(_run(options))
    except GarageLiteError as error:
        sys.stderr.write(f"Error: {error.message}\n")
        return 1


async def _run(options: ApplianceOptions) -> int:
    stopping = install_signal_handlers()
    widen_default_executor()
    load_alerts = partial(
        ApplianceAlerts, LocalFiles(), options.directory, SystemClock(), socket.gethostname()
    )
    with contextlib.ExitStack() as lock:
        try:
            lock.enter_context(locked(options.directory))
        except DataDirError:
            # A killed process keeps its lock while one of its threads waits for a hung disk. The
            # service's failed starts then count as crashes.
            if systemd_notifier().is_supervised:
                async with load_alerts().watching(stopping):
                    raise
            raise
        alerts = load_alerts()
        async with alerts.watching(stopping):
            await _serve(options, stopping, alerts)
    log.info("Stopped")
    return stopping.status


async def _serve(
    options: ApplianceOptions, stopping: ShutdownEvent, alerts: ApplianceAlerts
) -> None:
    notifier = systemd_notifier()
    files, clock, entropy = LocalFiles(), SystemClock(), SystemEntropy()
    if not appliance_flags().allow_world_readable_secrets:
        protect(secret_paths(files, options.directory))
    guard = OriginCheck([socket.gethostname()])
    console = Console(files, options.directory, clock, entropy, guard)
    console.progress = WizardProgress(files, options.directory)
    console.privileged = PrivilegedClient(options.caretaker)
    # Left by an update that is now running or was never started.
    StagedPackage(files, options.directory).discard()
    if console.account.is_claimed and console.progress.state is WizardState.UNCLAIMED:
        await console.progress.advance(WizardEvent.CLAIMED)
    try:
        await console.account.apply_reset()  # now, so that the new code is published below
    except OSError as error:
        log.error("The console's password can't be reset: %s", error)
    console.account.setup_code(options.card and setup_code_from_card(files, options.card))
    code_files = [
        *options.code_files,
        *([f"{options.card}/{CARD_CODE}"] if options.card else []),
    ]
    async with contextlib.AsyncExitStack() as stop:
        updaters = await stop.enter_async_context(taking_updates(console, stopping.is_set))
        console_listeners = ConsoleListeners(console)
        opened = await stop.enter_async_context(open_console(console_listeners, options.console))
        options = replace(options, console=opened)  # The wizard writes these into garage.toml.
        await stop.enter_async_context(console_listeners.listen_all(notifier.inherited_sockets))
        appliance = Appliance(
            options, console_listeners, updaters, notifier, stopping.restart, alerts
        )
        await appliance.load_old_data()
        alerts.status = appliance.status
        console.machine = appliance
        stop.push_async_callback(appliance.stop)
        stop.push_async_callback(appliance.restorer.stop)
        stop.push_async_callback(appliance.jobs.stop)
        await stop.enter_async_context(
            advertising_mdns(console, socket.gethostname(), console_listeners.ports.items())
        )
        await stop.enter_async_context(
            publishing_setup_notice(console, code_files, list(console_listeners.ports.values()))
        )
        await stop.enter_async_context(notifier.watchdog(appliance.is_alive))
        await stop.enter_async_context(
            restarting_for_system_updates(console, updaters, appliance.has_job)
        )
        notifier.ready("Starting the node")
        await appliance.disk_jobs.load()
        await appliance.remounts.start_requested()
        await appliance.jobs.start_requested()
        await appliance.resume()
        appliance.restorer.continue_interrupted()
        notify_launcher(appliance.failure)
        notifier.started(appliance.failure)
        await stop.enter_async_context(in_background(appliance.disk_watch.run()))
        await stop.enter_async_context(in_background(appliance.restart_node_to_join()))
        await stop.enter_async_context(in_background(appliance.update_mounts()))
        await stop.enter_async_context(in_background(appliance.remounts.run()))
        await stop.enter_async_context(in_background(appliance.old_data.run()))
        await stop.enter_async_context(appliance.disk_jobs.running())
        await stopping.wait()
        log.info("Stopping")
        notifier.stopping()
    await console.flush()


class Appliance:
    """The local machine, as the `Machine` that the wizard sets up."""

    def __init__(
        self,
        options: ApplianceOptions,
        console_listeners: ConsoleListeners,
        updaters: Updaters,
        notifier: SystemdNotifier,
        restart: Callable[[], None],
        alerts: ApplianceAlerts,
    ) -> None:
        """`restart` shuts the process down with a status that makes systemd start it again."""
        self.failure, self.is_damaged = "", False
        self.hostname, self.alerts = socket.gethostname(), alerts
        self.user_id = user_id()
        self._options, self._console_listeners, self._notifier = (
            options,
            console_listeners,
            notifier,
        )
        self._files, self._entropy = LocalFiles(), SystemEntropy()
        self._config_path = f"{options.directory}/{CONFIG_NAME}"
        self._running: contextlib.AsyncExitStack | None = None
        self._node: Node | None = None
        self._lock = asyncio.Lock()
        self._is_joining = asyncio.Event()
        self.disk_watch = DiskWatch(self._files, self.resume, may_exit=notifier.is_supervised)
        self._restart, self._updaters = restart, updaters
        self.settings = SettingsFile(self._files, self._config_path, self._restart_soon)
        self.restorer = BackupRestore(console_listeners.console, _addresses(options), self.resume)
        self.disk_jobs = DiskJobRunner(Host(), self.settings, self)
        self.jobs = JobRunner(Host(), self.settings, self.resume, self.disk_jobs)
        self._privileged = privileged = PrivilegedClient(options.caretaker)
        self.remounts = Remounts(
            self._files, options.directory, SystemClock(), privileged, self, alerts.tell
        )
        self.old_data = OldDataKeeper(
            self._files, SystemClock(), options.directory, self._directories_in_use
        )
        console_listeners.console.old_data_dates = self.old_data.dates

    @property
    def node(self) -> Node | None:
        return self._node

    @property
    def is_working_offline(self) -> bool:
        return self._is_held_by_job or self.restorer.progress is not None

    def has_job(self) -> bool:
        """Return whether a restore, a repair, a disk's replacement or its check is running, or
        the deletion of old data."""
        is_moving = self.disk_jobs.job is not None and self.disk_jobs.job.is_running
        uses_disk = is_moving or bool(self.remounts.tasks) or self.old_data.is_deleting
        return self.is_working_offline or uses_disk

    def restart_now(self) -> bool:
        if self._notifier.is_supervised:
            self._restart()
        return self._notifier.is_supervised

    @property
    def _is_held_by_job(self) -> bool:
        return self.jobs.uses_files or self.disk_jobs.uses_files

    async def stop_for_job(self) -> bool:
        """A new process also ends the calls that hang on a failing disk, so that is preferred."""
        async with self._lock:
            if self._running is not None and self._restart_soon():
                return False
            await self.stop()
            self.failure = ""
            return True

    async def call_node[Response](self, call: NodeCall[Response]) -> Response | None:
        if self._running is None or (node := self._console_listeners.console.node) is None:
            return None
        response: Response = await node.admin.operations[call.name].run(node.admin, call.request)
        return response

    def backup_folders(self) -> list[str]:
        disks = () if self._node is None else self._node.disks
        return [disk.path for disk in disks if disk.role is DiskRole.BACKUP]

    async def release_disk(self, mount: str) -> bool:
        if (match := re.fullmatch(r".*/disk-([0-9a-f]{8})", mount)) is not None:
            await PrivilegedClient(self._options.caretaker).call("release_disk", mount=match[1])
        return match is not None

    @property
    def s3_port(self) -> int:
        return int(self._options.s3.rpartition(":")[2])

    def _restart_soon(self) -> bool:
        if self._notifier.is_supervised:
            asyncio.get_running_loop().call_later(RESTART_SECONDS, self._restart)
        return self._notifier.is_supervised

    def status(self) -> tuple[Phase, str]:
        """Return the node's phase, and why it has failed. Any thread may call this."""
        if self._running is not None:
            return Phase.RUNNING, ""
        if self.is_working_offline:
            return Phase.MAINTENANCE, ""
        if self._files.exists(self._config_path):
            return Phase.FAILED if self.failure else Phase.STARTING, self.failure
        progress = self._console_listeners.console.progress
        was_set_up = progress is not None and progress.state is WizardState.DONE
        if was_set_up and self.alerts.dispatcher.destinations.channels:
            return Phase.FAILED, said(t"The configuration file {self._config_path} is missing.")
        return Phase.NOT_SET_UP, ""

    async def is_alive(self) -> None:
        """Return unless the node hangs. An appliance without a running node counts as alive."""
        if self._node is not None:
            await self._node.metadata.is_alive()

    async def locations(self) -> list[DataLocation]:
        suggest = partial(suggest_locations, self._files, self._options.directory)
        await self.old_data.refresh(each.path for each in await asyncio.to_thread(suggest))
        # That may have set aside what a returned disk still had of an earlier node.
        places = await asyncio.to_thread(suggest)
        return [await self.old_data.with_old_bytes(each) for each in places]

    async def probe(self, path: str) -> DataLocation:
        await self.disk_jobs.mark_old_metadata(path)
        await self.old_data.refresh([path])
        place = await asyncio.to_thread(
            probe_location, self._files, path, self._entropy, SystemClock()
        )
        return await self.old_data.with_old_bytes(place)

    async def why_unwatched(self, path: str) -> str:
        return await why_unwatched(self._files, self._privileged, path)

    async def resume(self) -> None:
        """Start the previously configured node, if there is one.

        If it fails to start, `failure` holds the reason and the call may be retried.
        """
        origin_check = self._console_listeners.console.origin_check
        async with self._lock:
            self.disk_watch.stop_waiting()
            try:
                await self.restorer.commit()
                if self._running is not None or not self._files.exists(self._config_path):
                    return
                # The console must also answer at its public URL while the disk is missing. `load`
                # reports a file that can't be read.
                with contextlib.suppress(ConfigError):
                    origin_check.set_public_url((await self.settings.addresses()).console)
                if self._is_held_by_job:
                    return
                if self.remounts.obstacle:
                    self.failure, self.is_damaged = self.remounts.obstacle, False
                    return
                with explaining():
                    await self._require_disk()
                    config = load(self._config_path, appliance_flags())
                origin_check.set_public_url(config.console.public_url)
                try:
                    await self._start(config)
                except DiskNotResponding:
                    self.disk_watch.await_metadata()
                    raise
                except DataDirError:
                    await self.disk_watch.await_absent([each.path for each in config.data_dir])
                    raise
            except (GarageLiteError, OSError) as error:
                self.failure = error.message if isinstance(error, GarageLiteError) else str(error)
                self.is_damaged = isinstance(error, StorageFailed)
                self.remounts.note_failed_start(error, self.disk_watch.metadata_dir)
                log.error("The node failed to start: %s", self.failure)
            else:
                self.failure = ""

    async def _require_disk(self) -> None:
        text = await asyncio.to_thread(read_whole, self._files, self._config_path, CONFIG_BYTES_MAX)
        try:
            directory = typed_path(str(parse_config(text or b"").get("metadata_dir", "")))
        except ValueError:
            return  # `load` reports the syntax error
        await self.disk_watch.require_disk(directory)

    async def update_mounts(self) -> None:
        """Have the privileged service update the data disk's mount unit, if there is one."""
        if self.disk_watch.metadata_dir.startswith("/srv/disk-"):
            try:
                await PrivilegedClient(self._options.caretaker).call("update_mounts")
            except Refused as refused:
                log.warning("The data disk's mount unit was not updated: %s", refused.message)

    async def abandon_node(self) -> None:
        node = self._node  # One that starts during the wait below may have files.
        await self.disk_jobs.cancel()
        async with self._lock, contextlib.AsyncExitStack() as afterwards:
            if node is not None:
                data_dirs = {d.path: d.id.hex() for d in node.workers.store.files.directories}
                metadata_dir, id = node.config.metadata_dir, node.key.node.hex()
                setting_aside = self.old_data.setting_aside(id, metadata_dir, data_dirs)
                await afterwards.enter_async_context(setting_aside)
            progress = self._console_listeners.console.progress
            assert progress is not None
            await self.stop()
            await progress.advance(WizardEvent.GIVEN_UP)
            await asyncio.to_thread(self._move_config_aside)
            self.failure = ""

    def _move_config_aside(self) -> None:
        if self._files.exists(self._config_path):
            write_errors(self._files, self._options.directory, {})
            self._files.rename(self._config_path, f"{self._config_path}.old")
            self._files.sync_directory(self._options.directory)

    async def load_old_data(self) -> None:
        """Also finish `abandon_node` if a power cut came after the wizard was restarted."""
        await self.old_data.load()
        progress = self._console_listeners.console.progress
        if progress is None or progress.state is not WizardState.CLAIMED:
            return
        try:
            configured = await asyncio.to_thread(self._directories_in_use)
            if configured and self.old_data.is_pending(configured[0]):
                await asyncio.to_thread(self._move_config_aside)
        except (ConfigError, OSError) as error:
            log.error("%s can't be checked or moved aside: %s", CONFIG_NAME, error)

    def _directories_in_use(self) -> list[str]:
        """Return the directories in garage.toml, the metadata's first, and those of the running
        node. This blocks. Raises ConfigError or OSError."""
        found = []
        if text := self.settings.read():
            metadata_dir, data_dirs = directories(text)
            found += [metadata_dir, *(each.path for each in data_dirs)]
        if (node := self._node) is not None:
            found += [node.config.metadata_dir, *(each.path for each in node.config.data_dir)]
        return found

    async def set_up(self, plan: SetupPlan) -> ContinuedNode | None:
        async with self._lock:
            if self._running is not None:
                return None
            if self.restorer.progress is not None:
                raise Unavailable("A backup is being restored on this machine.")
            await asyncio.to_thread(self.restorer.discard)
            text, continued = garage_toml(plan, self._options, self._is_joined(plan)), None
            try:
                if plan.existing_node:  # It keeps its own storage limit.
                    text, continued = await self._continue_node(plan, text)
                else:
                    node = await self._start_draft(plan, text)
                    await node.space.set_limit(max(plan.capacity, STORAGE_LIMIT_BYTES_MIN))
                    await assign_role(node, plan)
                self._write_config(text, CONFIG_NAME)
            except BaseException:
                await self.stop()
                raise
            return continued

    async def _start_draft(self, plan: SetupPlan, text: str) -> Node:
        with explaining(plan.path):
            config = await self._configure(plan, text)
        return await self._start(config)

    async def _continue_node(self, plan: SetupPlan, new: str) -> tuple[str, ContinuedNode]:
        """Start the node that is on the chosen disk. Also return the text of its garage.toml."""
        listeners = self._console_listeners
        old = OldDisk(self._files, plan.path, listeners.console.account, self._privileged)
        had_public_port = listeners.has_public_port
        try:
            with explaining(plan.path):
                texts = await old.configurations(new)
                await asyncio.to_thread(old.add_domain)
            listeners.has_public_port |= old.has_added_domain
            for text in texts:
                try:
                    node = await self._start_draft(plan, text)
                    break
                except (ConfigError, CannotListen) as error:
                    if text == texts[-1]:
                        raise
                    log.warning("The old card's %s can't be used: %s", CONFIG_NAME, error.message)
            await assign_role(node, plan)
            listeners.console.origin_check.set_public_url(node.config.console.public_url)
            with explaining(self._options.directory):
                continued = await old.finish(text, self.hostname)
        except BaseException:
            await self.stop()
            listeners.has_public_port = had_public_port
            await asyncio.to_thread(old.remove_domain)
            raise
        if continued.hostname and self._running is not None:
            await self._running.enter_async_context(in_background(old.restart_box()))
        return text, continued

    async def _configure(self, plan: SetupPlan, text: str) -> Config:
        """Prepare the configuration and load it from a draft file. Raises GarageLiteError."""
        metadata_dir = f"{plan.path}/{METADATA}"
        draft = f"{self._config_path}.draft"
        try:
            make_directory_durably(self._files, metadata_dir)
            await asyncio.to_thread(self._write_config, text, f"{CONFIG_NAME}.draft")
        except OSError as error:
            raise DataDirError(
                said(t"can't write to {plan.path}: {error.strerror:message}")
            ) from error
        secret_file = f"{metadata_dir}/rpc_secret"
        if plan.join or plan.kit is not None:
            with locked(metadata_dir):
                config = load(draft, appliance_flags())
                # The secret already exists if an earlier attempt got this far.
                if config.rpc_secret is None and plan.kit is not None:
                    await asyncio.to_thread(restore_node, config, plan.kit, self._files)
                elif plan.join:
                    await self._join(config, decode(plan.join))
        elif not self._is_joined(plan) and not self._files.exists(secret_file):
            write_secret(secret_file, self._entropy.token(RPC_SECRET_BYTES).hex())
        return load(draft, appliance_flags())

    def _write_config(self, text: str, name: str) -> None:
        replace_whole(self._files, self._options.directory, name, text.encode())

    async def _join(self, config: Config, invitation: Invitation) -> None:
        """Join the inviter's cluster. Raises GarageLiteError.

        This also fails if the disk holds the data of another cluster's node, because that node
        would otherwise resume running.
        """
        if invitation.inviter in {peer.node for peer in config.bootstrap_peers}:
            return
        if self._files.exists(f"{config.metadata_dir}/metalog"):
            text = (
                "The disk holds the data of a box of another cluster. Continue with that box to"
                " see its files. Erase the disk in the wizard only if you need none of them."
            )
            raise HoldsOtherNode(coded("pairing.other_node", text))
        await join_cluster(config, invitation, self._files, self._entropy)

    def _is_joined(self, plan: SetupPlan) -> bool:
        """Return whether the RPC secret belongs to an existing cluster.

        That includes the case where a joined node's data is already on the disk and only the
        appliance's settings are new.
        """
        if plan.existing_node and self._files.exists(joined_path(f"{plan.path}/{METADATA}")):
            return True
        return bool(plan.join) or plan.kit is not None

    async def _start(self, config: Config) -> Node:
        """Start the node and its listeners. Raises GarageLiteError or OSError."""
        for warning in config.warnings:
            log.warning("%s", warning)
        config = without_lost_port(config, self._console_listeners)
        stop = contextlib.AsyncExitStack()
        try:
            with explaining(config.metadata_dir):
                await asyncio.to_thread(require_metadata, self._files, config)
                stop.enter_context(locked(config.metadata_dir, to_serve=True))
                node = await stop.enter_async_context(
                    serving(
                        config,
                        self._console_listeners,
                        self._updaters,
                        self._notifier,
                        alerts=self.alerts.dispatcher,
                        card_dir=self._options.directory,
                    )
                )
            await self.disk_watch.watch(config.metadata_dir)
            restart = self._restart if self._notifier.is_supervised else None
            await stop.enter_async_context(in_background(restart_when_writable(node, restart)))
            await stop.enter_async_context(in_background(self._watch_for_joining(node)))
            await self._prepare_for_new_card(stop, node)
        except BaseException:
            await stop.aclose()
            raise
        self._running, self._node = stop, node
        self._notifier.started("")
        return node

    async def _watch_for_joining(self, node: Node) -> None:
        await until_joining(node)
        self._is_joining.set()

    async def restart_node_to_join(self) -> None:
        """Restart the node whenever it asks for that, until cancelled. The console stays open."""
        while await self._is_joining.wait():
            self._is_joining.clear()
            async with self._lock:
                await self.stop()
            await self.resume()

    async def _prepare_for_new_card(self, stop: contextlib.AsyncExitStack, node: Node) -> None:
        """Keep the card's settings on the disk, and look for the disks of an earlier card."""
        console, config = self._console_listeners.console, node.config
        account = console.account
        copier = CardCopier(
            self._files,
            account.directory,
            config.metadata_dir,
            socket.gethostname,
            lambda: account.second_factor,
        )
        await stop.enter_async_context(copier.running())

        def paths() -> list[str]:
            backups = console.node and console.node.admin.services.backups
            destinations = backups.record.destinations if backups else ()
            folders = [each.address for each in destinations if each.is_folder]
            return [*(each.path for each in config.data_dir), *folders]

        if not node.platform.is_trial_restore:  # The disks belong to the original.
            mounting = keep_mounting(self._files, self._privileged, paths)
            await stop.enter_async_context(in_background(mounting))

    async def stop(self) -> None:
        running, self._running, self._node = self._running, None, None
        self.disk_watch.forget()
        if running is not None:
            await running.aclose()


def _addresses(options: ApplianceOptions) -> dict[str, str | None]:
    """Return the listen addresses that `garage_toml` writes, by the name of their setting."""
    return {
        "rpc_bind_addr": options.rpc,
        "s3_api.api_bind_addr": options.s3,
        "s3_web.bind_addr": options.web,
        "admin.api_bind_addr": options.console[0],
        "console.bind_addr": next(iter(options.console[1:]), None),
    }


def garage_toml(plan: SetupPlan, options: ApplianceOptions, is_joined: bool) -> str:
    """Return the text of garage.toml, laid out as if written by hand.

    Paths are quoted as JSON strings, which are also TOML basic strings.
    """
    metadata_dir, data_dir = f"{plan.path}/{METADATA}", f"{plan.path}/{DATA}"
    cluster = "" if is_joined else _new_cluster_settings(f"{metadata_dir}/rpc_secret")
    console = "".join(f"\n[console]\nbind_addr = {json.dumps(a)}\n" for a in options.console[1:2])
    return (
        "# Written by the setup wizard. You may change it; it is read when the node starts.\n"
        f"metadata_dir = {json.dumps(metadata_dir)}\ndata_dir = {json.dumps(data_dir)}\n"
        f'replication_factor = "auto"\n'
        f"rpc_bind_addr = {json.dumps(options.rpc)}\n{cluster}"
        f'\n[s3_api]\ns3_region = "garage"\napi_bind_addr = {json.dumps(options.s3)}\n'
        f"\n[s3_web]\nbind_addr = {json.dumps(options.web)}\n"
        f"\n[admin]\napi_bind_addr = {json.dumps(options.console[0])}\n{console}"
    )


def _new_cluster_settings(secret_file: str) -> str:
    """Return the settings of a new cluster, which uses explicit admission.

    Later nodes join by invitation, which admits them on every node and passes this mode on. A
    removed appliance still has the secret, but the secret alone grants no access.
    """
    return f'rpc_secret_file = {json.dumps(secret_file)}\nrpc_admission = "explicit"\n'
