"""Reads one folder for a node's import, with the rights of whoever chose the folder.

It runs in a child of `garage-lite import`, or in the privileged service for a disk. The node never
opens a path of the source. No request to the node can therefore name a file, its sandbox stays
closed, and a disk that hangs blocks only this process.

The node connects to an abstract Unix socket, and both sides prove that they know the reader's
secret. Requests and rows are lines of JSON. A row is [key, size, stamp], where the stamp is
"MTIME_NS:CTIME_NS", or "!PROBLEM" for what can't be copied. A folder's key ends with a slash.
In a listing, RENAMED follows the times if a name in the path is not UTF-8.

    ["list"]                        a row for each file, empty folder and problem; then as "check"
    ["stat", key]                   the key's row
    ["read", key, offset, length]   exactly `length` bytes, and a row that says if they are valid
    ["check"]                       null, or a row with LOST
    ["end"]                         nothing, and the reader stops
"""

from __future__ import annotations

import errno
import json
import logging
import os
import re
import select
import socket
import stat
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from hashlib import blake2b
from hmac import compare_digest
from typing import Final, NamedTuple

from garage_lite.core import optional
from garage_lite.core.limits import KEY_BYTES_MAX, MIB

log = logging.getLogger(__name__)

IDLE_SECONDS: Final = 900.0
"""How long a reader waits for a node that has stopped."""
LOST: Final = "!lost"
SYSTEM: Final = "!system"
RENAMED: Final = "*"
_NOT_WESTERN: Final = re.compile(rb"[\x81-\x83\x86-\x89\x8d\x8f\x90\x9d]|[\x80-\xff]{4}")
_PROOF_SECONDS: Final = 5.0
_FLAGS: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY
_SYSTEM_FOLDERS: Final = (
    *("System Volume Information", "$RECYCLE.BIN"),
    *(".Spotlight-V100", ".fseventsd", ".Trashes"),
)
_NODE_FOLDERS: Final = (
    *(["node_key"], ["garage-lite-marker"], ["garage-lite-backup"]),
    ["garage.toml", "console.json"],
)
"""The files that identify a node's metadata, its data, a backup and an appliance's directory."""
_NODE_FILES: Final = ("garage.toml", "garage-lite.toml", "cluster_keys")

Row = tuple[str, int, str]


class Handshake(NamedTuple):
    """Every local user can see the address, so it reveals neither proof."""

    address: bytes
    of_node: bytes
    of_reader: bytes

    @classmethod
    def of(cls, secret: str) -> Handshake:
        digest = blake2b(secret.encode(errors="replace")).hexdigest().encode()
        return cls(b"\0garage-lite-import-" + digest[:32], digest[32:80], digest[80:])


def belongs_to_node(path: str, parent: int | None = None) -> bool:
    """Return whether a folder has the keys, the data or a backup of any node."""
    return any(
        all(os.access(f"{path}/{name}", os.F_OK, dir_fd=parent) for name in names)
        for names in _NODE_FOLDERS
    )


@contextmanager
def _opened(name: bytes, parent: int | None, flags: int = os.O_DIRECTORY) -> Iterator[int]:
    try:
        descriptor = os.open(name, _FLAGS | flags | optional.O_NOATIME, dir_fd=parent)
    except PermissionError:  # Only the owner and root may leave the access time alone.
        descriptor = os.open(name, _FLAGS | flags, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _readable(name: bytes, folder: int) -> str | None:
    """Read a name that is not UTF-8 as Windows-1252, or else escape it. None if both are taken."""
    texts = [] if _NOT_WESTERN.search(name) else [name.decode("cp1252")]
    texts.append("".join(chr(byte) if byte < 0x80 else f"%{byte:X}" for byte in name))
    return next((text for text in texts if _on_disk(text, folder) == name), None)


def _on_disk(text: str, folder: int) -> bytes:
    """Reverse `_readable`. Only bytes above ASCII can differ, so no slash or dot can appear."""
    name = text.encode()
    unescaped = re.sub(rb"%([89A-F][0-9A-F])", lambda found: bytes([int(found[1], 16)]), name)
    for each in (name, text.encode("cp1252", "xmlcharrefreplace"), unescaped):
        if os.access(each, os.F_OK, dir_fd=folder, follow_symlinks=False):
            return each
    return name


def _identity(found: os.stat_result) -> tuple[int, int]:
    return found.st_dev, found.st_ino


def _mount_of(descriptor: int) -> set[str]:
    with suppress(OSError), open(f"/proc/self/fdinfo/{descriptor}", encoding="ascii") as lines:
        return {line for line in lines if line.startswith("mnt_id:")}
    return set()


class FolderReader:
    def __init__(self, path: str, private: Iterable[str] = ()) -> None:
        """`private` has further paths of the node, which are left out. Raises OSError."""
        self._path = os.fsencode(os.path.realpath(path))
        self._private = {_identity(os.stat(each)) for each in private if os.path.exists(each)}
        self.secret = os.urandom(32).hex()
        self._handshake = Handshake.of(self.secret)
        self._clients: set[socket.socket] = set()
        with ExitStack() as stack:
            # exFAT keeps a folder's inode number only while the folder is open.
            top = stack.enter_context(_opened(self._path, None))
            self._root, self._mount = os.fstat(top), _mount_of(top)
            self._device_size = self._read_device_size()
            self._listening = stack.enter_context(socket.socket(socket.AF_UNIX))
            self._listening.bind(self._handshake.address)
            self._listening.listen()
            self.resources = stack.pop_all()

    def serve(self) -> None:
        """Answer the node until `stop`, or until it has had no connection for IDLE_SECONDS."""
        with self.resources:
            waiting, was_idle = select.poll(), False
            waiting.register(self._listening, select.POLLIN)
            while (events := waiting.poll(IDLE_SECONDS * 1000)) or not was_idle:
                if events and events[0][1] & select.POLLHUP:
                    return
                was_idle = not (events or self._clients)
                if events:
                    self._admit(self._listening.accept()[0])

    def stop(self) -> None:
        for each in (self._listening, *self._clients):
            with suppress(OSError):  # It is already closed.
                each.shutdown(socket.SHUT_RDWR)

    def _admit(self, client: socket.socket) -> None:
        proof = self._handshake.of_node
        with client, suppress(TimeoutError, ConnectionError):
            client.settimeout(_PROOF_SECONDS)
            if compare_digest(client.recv(len(proof)), proof):
                client.sendall(self._handshake.of_reader)
                client.settimeout(None)
                client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, MIB)
                self._clients.add(admitted := client.dup())
                threading.Thread(target=self._answer, args=(admitted,), daemon=True).start()

    def _answer(self, client: socket.socket) -> None:
        try:
            with client, client.makefile("rb") as lines, client.makefile("w") as out:
                for line in lines:
                    verb, *arguments = json.loads(line)
                    for row in self._walk("", self._path, None) if verb == "list" else ():
                        out.write(json.dumps(row) + "\n")
                    if verb == "end":
                        return self.stop()
                    last = self._read(client, *arguments) if arguments else self._check()
                    print(json.dumps(last), file=out, flush=True)
        except ConnectionError as error:
            log.debug("The node has closed a connection of its import: %s", error)
        finally:
            self._clients.discard(client)

    def _read_device_size(self) -> bytes:
        """An unplugged disk can stay mounted and show fewer files, but it leaves /sys."""
        number = f"{os.major(self._root.st_dev)}:{os.minor(self._root.st_dev)}"
        with suppress(OSError), open(f"/sys/dev/block/{number}/size", "rb") as file:
            return file.read()
        return b""

    def _check(self) -> Row | None:
        with suppress(OSError), self._open(""):
            if self._read_device_size() == self._device_size:
                return None
        return "", 0, LOST

    def _failure(self, key: str, error: OSError) -> Row:
        return self._check() or (key, 0, f"!{error.strerror}")

    @contextmanager
    def _open(self, key: str) -> Iterator[int]:
        """Open a path one name at a time, so that it can't pass a link or a mount."""
        *folders, last = key.split("/")
        with ExitStack() as stack:
            at = stack.enter_context(_opened(self._path, None))
            if _identity(os.fstat(at)) != _identity(self._root) or ".." in (*folders, last):
                raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
            for name in folders:
                at = stack.enter_context(_opened(_on_disk(name, at), at))
                self._require_same_mount(at)
            yield stack.enter_context(_opened(_on_disk(last, at), at, 0)) if last else at

    def _require_same_mount(self, folder: int) -> None:
        """A subvolume of Btrfs has a device number of its own, but is no mount."""
        if os.fstat(folder).st_dev != self._root.st_dev and not self._mount & _mount_of(folder):
            raise OSError(errno.EXDEV, "mount")

    def _row(self, key: str, found: os.stat_result) -> Row:
        if _identity(found) in self._private or key.rpartition("/")[2] in _NODE_FILES:
            return key, 0, "!node"
        stamp = f"{found.st_mtime_ns}:{found.st_ctime_ns}"
        if stat.S_ISREG(found.st_mode):
            return key, found.st_size, stamp
        return key, 0, stamp if key.endswith("/") else "!special"

    def is_empty(self) -> bool:
        with self._open("") as folder, os.scandir(folder) as entries:
            return next(entries, None) is None

    def _walk(self, key: str, name: bytes, parent: int | None) -> Iterator[Row]:
        """Yield the rows in the file system's order, because sorting would need all names."""
        try:
            with _opened(name, parent) as folder, os.scandir(folder) as entries:
                found, is_empty = os.fstat(folder), True
                self._require_same_mount(folder)
                if _identity(found) in self._private or belongs_to_node(".", folder):
                    raise OSError(errno.EPERM, "node")
                for entry in entries:
                    is_empty = False
                    yield from self._child(key, entry, folder)
                if is_empty and key:
                    yield self._row(key, found)
        except OSError as error:
            yield self._failure(key, error)
        except RecursionError:
            yield key, 0, "!long"

    def _child(self, above: str, entry: os.DirEntry[str], folder: int) -> Iterable[Row]:
        text = (name := os.fsencode(entry.name)).decode(errors="backslashreplace")
        readable = text if text.encode() == name else _readable(name, folder)
        if (key := above + (readable or text)) in _SYSTEM_FOLDERS:
            return [(key, 0, SYSTEM)]
        try:
            key += "/" if entry.is_dir(follow_symlinks=False) else ""
            if stat.S_ISLNK((found := os.lstat(name, dir_fd=folder)).st_mode):
                target = os.readlink(name, dir_fd=folder)  # ntfs-3g puts its error there.
                problem = "!cloud" if b" tag 0x9" in target else "!reparse"
                return [(key, 0, problem if target.startswith(b"unsupported reparse") else "!link")]
        except OSError as error:
            is_date = error.errno == errno.EOVERFLOW
            return [(key, 0, "!date") if is_date else self._failure(key, error)]
        key = key.removesuffix("/") + ("/" if stat.S_ISDIR(found.st_mode) else "")
        if readable is None or len(key.encode()) > KEY_BYTES_MAX:
            return [(key, 0, "!long" if readable else "!encoding")]
        rows = self._walk(key, name, folder) if key.endswith("/") else [self._row(key, found)]
        if key == "lost+found/":  # It is usually empty, and only root can read it.
            return ((text, 0, SYSTEM) if row[0] == key else row for row in rows)
        if readable == text:
            return rows
        return ((*row[:2], row[2] + ("" if row[2][0] == "!" else RENAMED)) for row in rows)

    def _read(self, client: socket.socket, key: str, offset: int = 0, length: int = 0) -> Row:
        end = offset + length
        try:
            with self._open(key) as file:
                row = self._row(key, os.fstat(file))
                while offset < min(end, row[1]):
                    if not (
                        sent := optional.send_file(client.fileno(), file, offset, end - offset)
                    ):
                        break
                    offset += sent
            if offset < end:
                row = key, offset, row[2]  # The file has become shorter.
        except OSError as error:
            row = self._failure(key, error)
        if offset < end:
            client.sendall(bytes(end - offset))
        return row
