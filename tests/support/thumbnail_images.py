"""Images with valid headers. The node never reads beyond those."""

import random


def segment(marker, body):
    return bytes((0xFF, marker)) + (len(body) + 2).to_bytes(2, "big") + body


def frame(width, height, marker=0xC0):
    size = height.to_bytes(2, "big") + width.to_bytes(2, "big")
    return segment(marker, b"\x08" + size + b"\x01\x01\x11\x00")


def jpeg(seed=0, size=900, frames=None):
    frames = frame(320, 240) if frames is None else frames
    head = b"\xff\xd8" + segment(0xE0, b"JFIF\0") + frames + segment(0xDA, bytes(6))
    return head + random.Random(seed).randbytes(size - len(head))


def webp(chunk, body):
    rest = b"WEBP" + chunk + (100).to_bytes(4, "little") + body.ljust(100, b"\0")
    return b"RIFF" + len(rest).to_bytes(4, "little") + rest


def lossy(width=320, height=240):
    size = width.to_bytes(2, "little") + height.to_bytes(2, "little")
    return webp(b"VP8 ", bytes(3) + b"\x9d\x01\x2a" + size)


def lossless(width, height):
    return webp(b"VP8L", b"\x2f" + (width - 1 | height - 1 << 14).to_bytes(4, "little"))


def extended(width, height, flags=0):
    size = (width - 1).to_bytes(3, "little") + (height - 1).to_bytes(3, "little")
    return webp(b"VP8X", bytes((flags, 0, 0, 0)) + size)
