"""The server of the privileged service, which listens on a Unix socket opened by systemd.

The socket's mode controls which users can connect, and the server also checks each client's
credentials with the kernel. Requests are handled one at a time, except those that wait for a
failing disk, and each is logged. The process exits when idle, and systemd restarts it for the next
request.
"""

from __future__ import annotations

import logging
import socket
import struct
import threading
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from garage_lite.core.text.message import pack_templates, said, template_json
from garage_lite.privileged.disks import Disks
from garage_lite.privileged.file_systems import FileSystems
from garage_lite.privileged.host import HostControl
from garage_lite.privileged.import_disks import ImportDisks, is_reading
from garage_lite.privileged.protocol import (
    REQUEST_BYTES_MAX,
    PrivilegedRequest,
    Refused,
    encode_line,
    read_request,
)
from garage_lite.privileged.smart import read_smart
from garage_lite.privileged.upgrade import PackageUpgrader
from garage_lite.privileged.volumes import Volumes
from garage_lite.privileged.web_ports import bind_received_socket

log = logging.getLogger(__name__)

IDLE_SECONDS: Final = 60.0
TALK_SECONDS_MAX: Final = 5.0
"""Socket timeout for receiving a request and for sending its response."""
READS_MAX: Final = 8
"""Maximum reads per request. A request normally needs one, and a client that sends it byte by byte
must not block other clients."""
_CREDENTIALS: Final = struct.Struct("=iII")
"""`struct ucred` from socket(7): process, user and group ids."""
_IN_THREADS: Final = frozenset(
    {"read_smart", "test_file_system", "unmount_file_system", "check_file_system"}
    | {"open_import", "close_import"}
)
"""The operations that may wait long for the one disk that they name."""
THREADS_MAX: Final = 16

OperationHandler = Callable[..., Any]


def operation_handlers(
    disks: Disks, host: HostControl, upgrader: PackageUpgrader
) -> Mapping[str, OperationHandler]:
    """Return the handler for each operation in protocol.OPERATIONS."""
    volumes, file_systems = Volumes(disks), FileSystems(disks)
    imports = ImportDisks(disks, volumes)

    def smart(drive: str, is_active: bool) -> list[object]:
        verdict, detail, model = read_smart(disks.system, drive, is_active)
        return [verdict.value, detail, model, template_json(detail)]

    return {
        "list_disks": lambda: [disk._asdict() for disk in disks.all()],
        "list_unused_disks": lambda: [disk._asdict() for disk in disks.unused()],
        "read_smart": smart,
        "test_file_system": lambda mount: file_systems.test(mount),
        "unmount_file_system": lambda mount: file_systems.unmount(mount),
        "check_file_system": lambda mount: file_systems.check(mount).value,
        "format_disk": lambda disk, confirmation: {"path": disks.format(disk, confirmation)},
        "mount_disk": lambda disk: {"path": disks.mount(disk)},
        "reuse_disk": lambda disk: {"path": disks.reuse(disk)},
        "find_disk": lambda mount: {"path": disks.find(mount)},
        "release_disk": lambda mount: disks.release(mount),
        "update_mounts": lambda: disks.update_units(),
        "list_volumes": lambda: [volume._asdict() for volume in volumes.all()],
        "attach_volume": lambda volume: {"path": volumes.attach(volume)},
        "format_volume": lambda disk, confirmation: {"path": volumes.format(disk, confirmation)},
        "detach_volumes": lambda keep: volumes.detach(keep),
        "inspect_volume": lambda volume: {"path": volumes.inspect(volume)},
        "release_volume": lambda volume: volumes.release(volume),
        "list_import_volumes": lambda: [volume._asdict() for volume in imports.all()],
        "open_import": lambda volume: imports.open(volume),
        "close_import": lambda volume: imports.close(volume),
        "ask_clock": lambda: {"synchronised": host.is_synchronised()},
        "set_clock": lambda seconds: host.set_clock(seconds),
        "ask_wifi": lambda: {"interface": host.wifi_interface()},
        "join_wifi": lambda **arguments: host.join_wifi(**arguments),
        "set_hostname": lambda name: host.set_hostname(name),
        "read_log": lambda: {"log": host.read_log()},
        "bind_web_port": bind_received_socket,
        "install_update": lambda: {"version": upgrader.install()},
        "restart_box": lambda: host.shut_down("reboot"),
        "switch_off": lambda: host.shut_down("poweroff"),
    }


class PrivilegedServer:
    """Serves requests on one listening socket."""

    def __init__(
        self,
        listening: socket.socket,
        users: Collection[int],
        handlers: Mapping[str, OperationHandler],
    ):
        """`users` holds the ids of the users whose requests are accepted."""
        self._listening, self._users, self._handlers = listening, users, handlers
        self._waiting: set[str] = set()
        """The drives and mounts for which a thread is working."""

    def serve(
        self, idle_seconds: float | None = IDLE_SECONDS, is_busy: Callable[[], bool] = bool
    ) -> None:
        """Serve requests until no client has connected for `idle_seconds`, and nothing is left
        running. systemd would start no new service while it waits for a process of this one."""
        self._listening.settimeout(idle_seconds)
        while True:
            try:
                client, _ = self._listening.accept()
            except TimeoutError:
                if self._waiting or is_busy() or is_reading():
                    continue
                return
            descriptors: list[int] = []
            with client:
                try:
                    self._serve_one(client, descriptors)
                except OSError as error:
                    log.warning("A client disconnected: %s", error)
                finally:
                    for descriptor in descriptors:
                        socket.close(descriptor)

    def _serve_one(self, client: socket.socket, descriptors: list[int]) -> None:
        client.settimeout(TALK_SECONDS_MAX)
        size = _CREDENTIALS.size
        found = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, size)
        process, user, _ = _CREDENTIALS.unpack(found)
        # also read from rejected clients, which would otherwise miss the response
        line = _read_line(client, descriptors)
        try:
            if user not in self._users:
                raise Refused("forbidden", "not one of the node's users")
            request = read_request(line)
            log.info("User %d, process %d: %s", user, process, request.redacted())
            if request.operation == "bind_web_port":
                arguments = {**request.arguments, "descriptors": descriptors}
                request = request._replace(arguments=arguments)
            if request.operation in _IN_THREADS:
                self._start_thread(client, request)
                return
            response = {"done": self._dispatch(request)}
        except Refused as refused:
            log.warning("User %d, process %d: refused: %s", user, process, refused.message)
            response = pack_templates({"refused": refused.code, "why": refused.message})
        client.sendall(encode_line(response))

    def _start_thread(self, client: socket.socket, request: PrivilegedRequest) -> None:
        named = request.arguments
        subject = named.get("drive") or named.get("volume") or named["mount"]
        if subject in self._waiting or len(self._waiting) >= THREADS_MAX:
            raise Refused("busy", said(t"an earlier request for {subject} has not ended"))
        arguments = (client.dup(), request, subject)
        self._waiting.add(subject)
        threading.Thread(target=self._serve_in_thread, args=arguments, daemon=True).start()

    def _serve_in_thread(
        self, client: socket.socket, request: PrivilegedRequest, subject: str
    ) -> None:
        with client:
            try:
                response = {"done": self._dispatch(request)}
            except Refused as refused:
                log.warning("%s: refused: %s", request.redacted(), refused.message)
                response = pack_templates({"refused": refused.code, "why": refused.message})
            self._waiting.discard(subject)
            try:
                client.sendall(encode_line(response))
            except OSError as error:
                log.warning("A client disconnected: %s", error)

    def _dispatch(self, request: PrivilegedRequest) -> Any:
        try:
            return self._handlers[request.operation](**request.arguments)
        except Refused:
            raise
        except Exception as error:
            log.exception("%s failed", request.operation)
            raise Refused("failed", said(t"{request.operation}: {error:message}")) from error


def _read_line(client: socket.socket, descriptors: list[int]) -> bytes:
    """Read up to the end of a line, or to just past the size limit. File descriptors that arrive
    with it are added to `descriptors`. Raises OSError."""
    found = b""
    for _ in range(READS_MAX):
        part, received, _, _ = socket.recv_fds(client, REQUEST_BYTES_MAX + 1 - len(found), 1)
        descriptors += received
        found += part
        if not part or found.endswith(b"\n") or len(found) > REQUEST_BYTES_MAX:
            break
    return found
