"""Serves an image file through FUSE, so that a loop device on it can hang or fail.

Run it as root with the paths of the image and of an empty file to mount it on. Each line of its
input is a JSON object with the faults, and is acknowledged with an empty line. It ends with its
input. The structures are those of <linux/fuse.h>, protocol 7.31.
"""

import ctypes
import errno
import json
import os
import select
import struct
import sys
from functools import partial

GETATTR, OPEN, READ, WRITE, STATFS, RELEASE, FSYNC, FLUSH, INIT = 3, 14, 15, 16, 17, 18, 20, 25, 26
UNANSWERED = (2, 36, 42)  # FORGET, INTERRUPT, BATCH_FORGET
IN_HEADER, OUT_HEADER = struct.Struct("=IIQ24x"), struct.Struct("=IiQ")
TRANSFER = struct.Struct("=8xQI20x")
BIG_WRITES, DIRECT_IO, WRITE_BYTES_MAX = 1 << 5, 1, 128 << 10


def answer(image, operation, request, faults):
    """Return the body of the reply. Raises OSError."""
    if operation in (READ, WRITE):
        offset, length = TRANSFER.unpack_from(request)
        is_bad = operation == READ and any(0 <= at - offset < length for at in faults["bad_bytes"])
        if faults["is_failing"] or is_bad:
            raise OSError(errno.EIO, "")
        if operation == READ:
            data, bad = os.pread(image, length, offset), faults.get("bad_content")
            if bad and bytes.fromhex(bad) in data:
                raise OSError(errno.EIO, "")
            return data
        return struct.pack("=I4x", os.pwrite(image, request[TRANSFER.size :], offset))
    size = os.fstat(image).st_size
    fixed = {
        INIT: struct.pack("=4I4xI40x", 7, 31, 0, BIG_WRITES, WRITE_BYTES_MAX),
        GETATTR: struct.pack("=Q8x3Q36x2I20x", 86_400, 1, size, size // 512, 0o100600, 1),
        OPEN: struct.pack("=8xI4x", DIRECT_IO),
        STATFS: bytes(80),
        **dict.fromkeys((RELEASE, FSYNC, FLUSH), b""),
    }
    if operation not in fixed:
        raise OSError(errno.ENOSYS, "")
    return fixed[operation]


def serve_one(device, respond):
    """`respond` takes an operation and its request, and is otherwise like `answer`."""
    message = os.read(device, 2 * WRITE_BYTES_MAX)
    _, operation, unique = IN_HEADER.unpack_from(message)
    if operation in UNANSWERED:
        return
    try:
        error, body = 0, respond(operation, message[IN_HEADER.size :])
    except OSError as failure:
        error, body = -failure.errno, b""
    os.write(device, OUT_HEADER.pack(OUT_HEADER.size + len(body), error, unique) + body)


def mount(mount_point):
    """Return the descriptor on which the requests for the mounted file arrive."""
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=100000,user_id=0,group_id=0".encode()
    if ctypes.CDLL(None, use_errno=True).mount(b"image", mount_point.encode(), b"fuse", 0, options):
        raise OSError(ctypes.get_errno(), "can't mount", mount_point)
    return device


def main(image_path, mount_point):
    image, device = os.open(image_path, os.O_RDWR), mount(mount_point)
    faults = {"is_hung": True}
    while True:
        ready, _, _ = select.select([sys.stdin] + [device] * (not faults["is_hung"]), [], [])
        if sys.stdin not in ready:
            serve_one(device, partial(answer, image, faults=faults))
        elif line := sys.stdin.readline():
            faults = json.loads(line)
            os.write(sys.stdout.fileno(), b"\n")
        else:
            return


if __name__ == "__main__":
    main(*sys.argv[1:])
