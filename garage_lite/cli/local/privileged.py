"""The `caretaker` command: the privileged service, which systemd starts as root on a node's
request.
"""

from __future__ import annotations

import pwd
import socket

from garage_lite import __version__, logs
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.privileged.commands import LocalSystem
from garage_lite.privileged.disks import Disks, Owner
from garage_lite.privileged.host import HostControl
from garage_lite.privileged.server import PrivilegedServer, operation_handlers
from garage_lite.privileged.upgrade import PackageUpgrader
from garage_lite.system import is_journal, systemd_notifier
from garage_lite.systemd import LISTEN_FDS_START
from garage_lite.updates.key import PUBLIC_KEY, SECOND_KEY
from garage_lite.updates.manifest import PACKAGE, InstalledVersion
from garage_lite.updates.program import own_architecture


def caretaker(context: Context) -> None:
    """Serve the socket inherited from systemd until it has been idle for a while."""
    logs.set_up(context.environ, is_journal=is_journal(context.environ))
    if len(systemd_notifier().inherited_sockets) != 1:
        raise CommandFailed(
            "The privileged service must be started by systemd: see garage-lite-caretaker.socket"
        )
    name = str(context.values["user"] or "garage-lite")
    try:
        node = pwd.getpwnam(name)
    except KeyError as error:
        raise CommandFailed(f"there is no user {name}") from error
    system = LocalSystem()
    installed = InstalledVersion(__version__, FORMAT, own_architecture(), PACKAGE)
    handlers = operation_handlers(
        Disks(system, Owner(node.pw_uid, node.pw_gid)),
        HostControl(system),
        PackageUpgrader(system, installed, PUBLIC_KEY, SECOND_KEY),
    )
    with socket.socket(fileno=LISTEN_FDS_START) as listening:
        PrivilegedServer(listening, {0, node.pw_uid}, handlers).serve(
            is_busy=system.has_stuck_process
        )
