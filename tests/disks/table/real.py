"""A mount namespace with ext4 on loop devices that can misbehave, and the real program."""

import errno
import json
import os
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from tests.disks.namespace import MountNamespace
from tests.disks.table import fuse_image
from tests.support.process import NODE_ENVIRONMENT, PROGRAM

BLOCK_BYTES = 4096


class RealDisk:
    def __init__(self, stack, namespace, image, *, stops_after_errors):
        self._stack, self._namespace, self._must = stack, namespace, namespace.must
        self._image, self._mounts = image, 0
        self.path = Path("/srv", image.name)
        self.local = namespace.root / "srv" / image.name
        """The mount point as this process reaches it."""
        options = ("-e", "remount-ro") if stops_after_errors else ("-O", "^has_journal")
        self._must("truncate", "--size=3G", str(image))
        self._must("mkfs.ext4", "-q", "-m0", f"-b{BLOCK_BYTES}", *options, str(image))
        self.local.mkdir()
        with (namespace.root / "srv/fstab").open("a") as fstab:
            print(f"none {self.path} ext4 nofail", file=fstab)
        self.plug()

    def plug(self):
        """Like a USB disk, it comes back as another device."""
        self._mounts += 1
        served = f"{self.path}.{self._mounts}"
        self._must("touch", served)
        words = [*self._namespace.inside, sys.executable, "-I", fuse_image.__file__]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        server = subprocess.Popen([*words, self._image, served], **pipes)
        self._server, self._faults = self._stack.enter_context(server), {}
        self._set(is_hung=False, is_failing=False, bad_bytes=[])
        # The kernel detaches this loop device when its last user has gone.
        self._must("mount", "-text4", "-o", "loop,noatime,noinit_itable", served, str(self.path))

    def _set(self, **faults):
        self._faults |= faults
        print(json.dumps(self._faults), file=self._server.stdin, flush=True)
        assert self._server.stdout.readline(), "the image is no longer served"

    def spoil(self, file, offset):
        inside = f"/{file.relative_to(self.path)}"
        query = f"bmap {inside} {offset // BLOCK_BYTES}"
        self._must("fsfreeze", "--freeze", str(self.path))  # This writes the journal out.
        block = int(self._must("debugfs", "-R", query, str(self._image)))
        self._must("fsfreeze", "--unfreeze", str(self.path))
        self._set(bad_bytes=[block * BLOCK_BYTES])

    def spoil_content(self, content):
        """Fail every read of these bytes, wherever they are written."""
        self._set(bad_content=content.hex())

    def set_failing(self, is_failing):
        self._set(is_failing=is_failing)

    def set_hung(self, is_hung):
        self._set(is_hung=is_hung)

    def set_full(self, is_full):
        filler = self.local / "filler"
        if not is_full:
            filler.unlink()
            return
        with filler.open("wb") as file:
            for step in (64 << 20, 1 << 20, BLOCK_BYTES):
                while _has_grown(file, step):
                    pass

    def make_read_only(self):
        """Stop the file system as ext4 does after an error."""
        self._must("mount", "-o", "remount,abort", str(self.path))

    def unplug(self):
        """In the other order, a node's periodic check could meet I/O errors in between."""
        self._must("umount", "--lazy", str(self.path))
        self._set(is_failing=True)

    def uncache(self):
        """Old photos are not in the page cache."""
        self._must("sync", "--file-system", str(self.path))
        for path in filter(Path.is_file, self.local.rglob("*")):
            if "meta" not in path.relative_to(self.local).parts:
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def release(self):
        """Let the processes that wait for it end."""
        self._set(is_hung=False)


def _has_grown(file, step):
    try:
        os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return False
    return True


class RealMachine:
    now = staticmethod(time.time)

    def __init__(self, stack, folder):
        self._stack, self._folder = stack.enter_context(ExitStack()), folder
        self._namespace, self._disks, self._processes = MountNamespace(self._stack), [], []
        self._namespace.must("sh", "-c", "touch /srv/fstab && mount --bind /srv/fstab /etc/fstab")
        stack.callback(self._end_processes)

    def new_disk(self, name, *, stops_after_errors=True):
        image, stops = self._folder / name, stops_after_errors
        self._stack.callback(image.unlink, missing_ok=True)
        self._disks.append(RealDisk(self._stack, self._namespace, image, stops_after_errors=stops))
        return self._disks[-1]

    def spawn(self, words, log):
        with log.open("ab") as output:
            process = subprocess.Popen(
                [*self._namespace.inside, *PROGRAM, *words],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=os.environ | NODE_ENVIRONMENT,
            )
        self._processes.append(process)
        return process

    def _end_processes(self):
        for disk in self._disks:
            disk.release()
        for process in self._processes:
            process.kill()
            process.wait()

    def pause(self, has_news, seconds):
        time.sleep(0.05)

    def wait_until_idle(self):
        """Only a simulated clock has to wait for the processes."""
