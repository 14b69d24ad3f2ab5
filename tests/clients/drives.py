"""A member's drive, and the Linux clients that use it, with default settings where those work.

A client is a context manager, and starts with an empty cache.
"""

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from urllib.parse import quote, unquote

from tests.clients.programs import need_fuse
from tests.support.process import CLIENT_PATH
from tests.support.requirements import require_programs, require_root
from tests.support.waiting import until
from tests.web.console.visitor import boto_for, with_space

SUBFOLDER = "Shared/Été 2024/"
_NUMBERS = count()
_BUS = """\
<busconfig>
  <listen>{address}</listen>
  <policy context="default">
    <allow send_destination="*"/><allow receive_sender="*"/><allow own="*"/>
  </policy>
</busconfig>
"""
"""A session bus that starts no services, so that none outlives the test."""


def _is_group_alive(group):
    states = subprocess.run(["ps", "-Lo", "stat=", "-s", str(group)], capture_output=True).stdout
    return any(not state.startswith(b"Z") for state in states.split())


class Drive:
    """A new member's key from "Connect a device", for all their folders or only for SUBFOLDER.

    `url` is the address that the console shows, and `inside` leads from there to a writable folder.
    """

    def __init__(self, node, home, *, is_limited=False, quota=10**8):
        self.node, self.home, name = node, home, f"member{next(_NUMBERS)}"
        self.environment = {"PATH": CLIENT_PATH, "HOME": str(home), "LC_ALL": "C.UTF-8"}
        member, _ = with_space(node, name, quota)
        self.bucket, self.prefix, self.inside, place = f"{name}-private", "", f"{name}-private/", ""
        if is_limited:
            self.bucket, self.prefix, self.inside = f"{name}-family", SUBFOLDER, ""
            bucket = {"bucketId": node.asked("CreateBucket", {"globalAlias": self.bucket})["id"]}
            node.asked("SetBucketVersioning", bucket | {"enabled": True})
            grant = {"name": name, "folder": SUBFOLDER, "access": "write"}
            node.asked("AllowBucketAccount", bucket | grant)
            place = f"{self.bucket}/{SUBFOLDER}"
        self.key = member.ask("POST", "/api/drives", {"name": "Laptop", "place": place})
        self.user, self.password = self.key["accessKeyId"], self.key["secretAccessKey"]
        self.url = member.ask("GET", "/api/drives/address", key=self.user)["url"]
        self.typed_login = f"{self.user}\n{self.password}\n"
        self._s3 = boto_for(node, self.key)
        self.close = self._s3.close

    def run(self, *words, typed="", may_fail=False):
        """Run a program on the member's computer, and return its output."""
        done = subprocess.run(
            words,
            env=self.environment,
            cwd=self.home,
            input=typed.encode(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=280,
            start_new_session=True,  # Otherwise a program may ask the terminal for the password.
        )
        output = done.stdout.decode(errors="replace")
        status = done.returncode
        assert may_fail or status == 0, (
            f"{words}, status {status}: {output}\n{self.node.log_tail()}"
        )
        return output

    @contextmanager
    def started(self, *words):
        """Run a program in the background, and end it together with its children."""
        options = {"env": self.environment, "stdin": subprocess.DEVNULL, "start_new_session": True}
        with subprocess.Popen(words, **options) as process:
            try:
                yield process
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                # A child that is still exiting keeps its files open, and the mount busy.
                until(lambda: not _is_group_alive(process.pid))

    def _read(self, key, **version):
        with closing(self._s3.get_object(Bucket=self.bucket, Key=key, **version)["Body"]) as body:
            return body.read()

    def stored(self, folder=""):
        """Return what S3 finds in a folder, in the form of `entries_of`."""
        prefix, found = self.prefix + folder, {}
        pages = self._s3.get_paginator("list_objects_v2")
        for each in filter(
            None, pages.paginate(Bucket=self.bucket, Prefix=prefix).search("Contents")
        ):
            path = Path(each["Key"].removeprefix(prefix))
            found |= dict.fromkeys(map(str, path.parents))
            found[str(path)] = None if each["Key"].endswith("/") else self._read(each["Key"])
        return {name: data for name, data in found.items() if name != "."}

    def history(self, name):
        """Return the contents of a file's versions, oldest first."""
        key = self.prefix + name
        versions = self._s3.list_object_versions(Bucket=self.bucket, Prefix=key).get("Versions", [])
        return [
            self._read(key, VersionId=v["VersionId"]) for v in versions[::-1] if v["Key"] == key
        ]

    def usage(self):
        return self.node.asked(f"GetBucketInfo?globalAlias={self.bucket}")["bytes"]

    def bin(self):
        """Return the names of the files that have only old versions."""
        listed = self._s3.list_object_versions(Bucket=self.bucket, Prefix=self.prefix)
        versions = [each for each in listed.get("Versions", []) if not each["Key"].endswith("/")]
        keys = {each["Key"] for each in versions} - {e["Key"] for e in versions if e["IsLatest"]}
        return {key.removeprefix(self.prefix) for key in keys}

    def store(self, name, data, **metadata):
        self._s3.put_object(
            Bucket=self.bucket, Key=self.prefix + name, Body=data, Metadata=metadata
        )


def entries_of(root):
    """Return each file's content, and None for each folder. A folder comes before its entries."""
    return {
        str(path.relative_to(root)): None if path.is_dir() else path.read_bytes()
        for path in sorted(root.rglob("*"))
    }


class Rclone:
    def __init__(self, drive):
        self._run, self._top = drive.run, f"box:{drive.inside}"

    def upload(self, local, name):
        self._run("rclone", "copy", "--create-empty-src-dirs", local, self._top + name)

    def download(self, name, local):
        self._run("rclone", "copy", "--create-empty-src-dirs", self._top + name, local)

    def rename(self, old, new):
        self._run("rclone", "moveto", self._top + old, self._top + new)

    def put(self, local, name):
        self._run("rclone", "copyto", local, self._top + name)

    def delete(self, name, is_folder=True):
        self._run("rclone", "purge" if is_folder else "deletefile", self._top + name)


@contextmanager
def rclone(drive):
    """Debian's rclone 1.60 does not know the vendor `rclone`, and sends no dates to `other`."""
    require_programs("rclone")
    settings = f"url={drive.url}", "vendor=owncloud", f"user={drive.user}", f"pass={drive.password}"
    drive.run("rclone", "config", "create", "box", "webdav", *settings, "--obscure")
    yield Rclone(drive)


class Cadaver:
    """It has no recursive copy, and its exit status is 0 after a failure too."""

    def __init__(self, drive):
        self._drive = drive

    def _ask(self, command, *paths):
        line = " ".join([command, *(f'"{each}"' for each in paths)])
        output = self._drive.run("cadaver", self._drive.url + self._drive.inside, typed=f"{line}\n")
        assert "succeeded." in output or "collection is empty" in output, output
        return output

    def upload(self, local, name):
        self._ask("mkcol", name)
        for each in local.iterdir():
            if each.is_dir():
                self.upload(each, f"{name}/{each.name}")
            else:
                self._ask("put", each, f"{name}/{each.name}")

    def download(self, name, local):
        local.mkdir()
        for line in self._ask("ls", name).splitlines():
            child = line[8:].partition("  ")[0]
            if line.startswith("Coll:"):
                self.download(f"{name}/{child}", local / child)
            elif line.startswith(" " * 8):
                self._ask("get", f"{name}/{child}", local / child)

    def rename(self, old, new):
        self._ask("move", old, new)

    def put(self, local, name):
        self._ask("put", local, name)

    def delete(self, name, is_folder=True):
        self._ask("rmcol" if is_folder else "delete", name)


@contextmanager
def cadaver(drive):
    require_programs("cadaver")
    login = f"machine 127.0.0.1 login {drive.user} password {drive.password}\n"
    (drive.home / ".netrc").write_text(login)
    yield Cadaver(drive)


class Gio:
    """Works through a folder file by file, as GNOME's file manager does."""

    def __init__(self, drive):
        self._drive, self.address = drive, drive.url.replace("http", "dav", 1)
        self._run = drive.run

    def url(self, name):
        return self.address + quote(self._drive.inside + name)

    def _children(self, name):
        lines = self._run("gio", "list", "--hidden", "--long", self.url(name)).splitlines()
        return [(line.partition("\t")[0], "\t(directory)" in line) for line in lines]

    def upload(self, local, name):
        self._run("gio", "mkdir", self.url(name))
        for each in local.iterdir():
            if each.is_dir():
                self.upload(each, f"{name}/{each.name}")
            else:
                self._run("gio", "copy", each, self.url(f"{name}/{each.name}"))

    def download(self, name, local):
        local.mkdir()
        for child, is_folder in self._children(name):
            if is_folder:
                self.download(f"{name}/{child}", local / child)
            else:
                self._run("gio", "copy", self.url(f"{name}/{child}"), local / child)

    def rename(self, old, new):
        if "/" in new:
            self._run("gio", "move", "--no-copy-fallback", self.url(old), self.url(new))
        else:
            self._run("gio", "rename", self.url(old), new)

    def put(self, local, name):
        self._run("gio", "copy", local, self.url(name))

    def delete(self, name, is_folder=True):
        for child, has_children in self._children(name) if is_folder else ():
            self.delete(f"{name}/{child}", has_children)
        self._run("gio", "remove", self.url(name))


@contextmanager
def gio(drive):
    require_programs("gio", "gdbus", "dbus-daemon", "/usr/libexec/gvfsd-dav")
    with ExitStack() as stack:
        # The path of a socket must be short.
        runtime = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        address = f"unix:path={runtime}/bus"
        (runtime / "bus.conf").write_text(_BUS.format(address=address))
        drive.environment |= {f"DBUS_{bus}_BUS_ADDRESS": address for bus in ("SESSION", "SYSTEM")}
        drive.environment["XDG_RUNTIME_DIR"] = str(runtime)
        bus = stack.enter_context(drive.started("dbus-daemon", f"--config-file={runtime}/bus.conf"))
        until((runtime / "bus").exists, process=bus)
        stack.enter_context(drive.started("/usr/libexec/gvfsd", "--no-fuse"))
        drive.run("gdbus", "wait", "--session", "org.gtk.vfs.Daemon")
        client = Gio(drive)
        drive.run("gio", "mount", client.address, typed=drive.typed_login)
        yield client  # The mount's process ends with gvfsd.


class Mounted:
    def __init__(self, drive, path):
        self._run, self.path = drive.run, path

    def url(self, name):
        return (self.path / name).as_uri()

    def upload(self, local, name):
        self._run("cp", "-r", local, self.path / name)

    def download(self, name, local):
        self._run("cp", "-r", "--preserve=timestamps", self.path / name, local)

    def rename(self, old, new):
        (self.path / old).rename(self.path / new)

    def put(self, local, name):
        self._run("cp", local, self.path / name)

    def delete(self, name, is_folder=True):
        self._run("rm", "-r" if is_folder else "--", self.path / name)


@contextmanager
def gvfs_fuse(drive):
    need_fuse(program := "/usr/libexec/gvfsd-fuse")
    with gio(drive) as client, ExitStack() as stack:
        (point := Path(drive.environment["XDG_RUNTIME_DIR"]) / "gvfs").mkdir()
        process = stack.enter_context(drive.started(program, "-f", point))
        try:
            until(lambda: os.listdir(point), process=process)
            info = drive.run("gio", "info", client.address + drive.inside)
            path = Path(info.partition("local path: ")[2].partition("\n")[0])
            assert path.is_relative_to(point), info
            yield Mounted(drive, path)
        finally:
            subprocess.run(["fusermount3", "-uz", point], check=False)


@contextmanager
def davfs2(drive, *settings):
    """With its default buffer, davfs2 1.6 can't list a folder on a recent kernel."""
    require_root("mount with davfs2")
    need_fuse("mount.davfs", "ps")
    (point := drive.home / "davfs2").mkdir(exist_ok=True)
    pid_file = Path("/run/mount.davfs", "-".join(point.parts[1:]) + ".pid")
    # It runs as its own user, who can't enter pytest's folders.
    with tempfile.TemporaryDirectory() as cache:
        shutil.chown(cache, group="davfs2")
        Path(cache).chmod(0o775)
        lines = f"cache_dir {cache}", "buf_size 64", *settings, ""
        (config := Path(cache) / "davfs2.conf").write_text("\n".join(lines))
        # It would escape the percent signs again.
        command = "mount", "-t", "davfs", "-o", f"conf={config}", unquote(drive.url), point
        drive.run(*command, typed=drive.typed_login)
        try:
            until(pid_file.exists)
            yield Mounted(drive, point / drive.inside)
        finally:
            try:
                drive.run("umount", point)
            except BaseException:
                subprocess.run(["umount", "--internal-only", "--lazy", point], check=False)
                raise
            # With SUBFOLDER in the address, umount does not wait for the last uploads.
            until(lambda: not pid_file.exists())
