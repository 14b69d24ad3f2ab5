"""The `caretaker` command: the privileged service, which systemd starts as root on a node's
request.
"""

from __future__ import annotations

import pwd
import socket

from garage_lite import __version__, logs
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.privileged.commands import RealWorld
from garage_lite.privileged.disks import Disks, Owner
from garage_lite.privileged.host import Board
from garage_lite.privileged.server import Desk, verbs
from garage_lite.privileged.upgrade import Packages
from garage_lite.system import started_by
from garage_lite.systemd import FIRST_HANDED
from garage_lite.updates.key import PUBLIC_KEY
from garage_lite.updates.manifest import PACKAGE, Installed
from garage_lite.updates.program import own_architecture


def caretaker(context: Context) -> None:
    """Serve the socket inherited from systemd until it has been idle for a while."""
    logs.set_up(context.environ)
    if len(started_by().handed_over) != 1:
        raise CommandFailed("The caretaker is started by systemd: see garage-lite-caretaker.socket")
    name = str(context.values["user"] or "garage-lite")
    try:
        node = pwd.getpwnam(name)
    except KeyError as error:
        raise CommandFailed(f"there is no user {name}") from error
    world = RealWorld()
    installed = Installed(__version__, FORMAT, own_architecture(), PACKAGE)
    done = verbs(
        Disks(world, Owner(node.pw_uid, node.pw_gid)),
        Board(world),
        Packages(world, installed, PUBLIC_KEY),
    )
    with socket.socket(fileno=FIRST_HANDED) as listening:
        Desk(listening, {0, node.pw_uid}, done).serve()
