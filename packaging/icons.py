"""Draw the console's home-screen icons from icon.svg: `python packaging/icons.py`.

Each is the white logo on a square of its colour. The logo stays within the central circle that a
phone keeps when it cuts an icon to its own shape. Only the path commands of the logo are supported.
"""

from __future__ import annotations

import math
import re
import struct
import zlib
from itertools import pairwise
from pathlib import Path
from typing import Final

STATIC: Final = Path(__file__).parent.parent / "garage_lite/web/console/static"
SIZES: Final = (180, 192, 512)
_VIEW: Final = 32
_MARGIN: Final = 9
"""Around the logo, in the units of its view box."""
_SAMPLES: Final = 4
"""For each pixel, in both directions."""
_SHADES: Final = _SAMPLES**2
_ARC_STEPS: Final = 8

Point = tuple[float, float]


def outlines(path: str) -> list[list[Point]]:
    """Return the closed polygons of an SVG path. Raises ValueError."""
    found: list[list[Point]] = []
    x = y = 0.0
    for command, text in re.findall(r"([A-Za-z])([^A-Za-z]*)", path):
        values = [float(each) for each in re.findall(r"-?\d*\.?\d+", text)]
        left, top = (x, y) if command.islower() else (0.0, 0.0)
        match command.upper():
            case "M":
                pairs = zip(values[::2], values[1::2], strict=True)
                found.append([(left + across, top + down) for across, down in pairs])
            case "H":
                found[-1].append((left + values[0], y))
            case "V":
                found[-1].append((x, top + values[0]))
            case "A":
                radius, _, _, _, sweep, across, down = values
                found[-1] += _arc((x, y), (left + across, top + down), radius, bool(sweep))
            case "Z":
                found[-1].append(found[-1][0])
            case _:
                raise ValueError(f"the path command {command} is not supported")
        x, y = found[-1][-1]
    return found


def _arc(start: Point, end: Point, radius: float, is_clockwise: bool) -> list[Point]:
    """Return points on the shorter circular arc."""
    sign, half = 1 if is_clockwise else -1, math.asin(math.dist(start, end) / 2 / radius)
    first = math.atan2(end[1] - start[1], end[0] - start[0]) - sign * (half + math.pi / 2)
    x, y = start[0] - radius * math.cos(first), start[1] - radius * math.sin(first)
    angles = (first + sign * 2 * half * step / _ARC_STEPS for step in range(1, _ARC_STEPS))
    return [*((x + radius * math.cos(a), y + radius * math.sin(a)) for a in angles), end]


def _row(edges: list[tuple[Point, Point]], row: int, size: int) -> bytes:
    """Return how many samples of each pixel are inside the logo, by the even-odd rule."""
    scale, lines = size * _SAMPLES / (_VIEW + 2 * _MARGIN), []
    for sample in range(_SAMPLES):
        y, line = (row * _SAMPLES + sample + 0.5) / scale - _MARGIN, bytearray(size * _SAMPLES)
        crossings = sorted(
            round((x0 + (x1 - x0) * (y - y0) / (y1 - y0) + _MARGIN) * scale)
            for (x0, y0), (x1, y1) in edges
            if (y0 <= y) != (y1 <= y)
        )
        for start, end in zip(crossings[::2], crossings[1::2], strict=True):
            line[start:end] = b"\1" * (end - start)
        lines += [line[offset::_SAMPLES] for offset in range(_SAMPLES)]
    return sum(map(int.from_bytes, lines)).to_bytes(size)


def chunks(svg: str, size: int) -> dict[bytes, bytes]:
    """Return the chunks of the PNG file, with the pixels not yet compressed."""
    (path,), (colour,) = re.findall(r' d="([^"]+)"', svg), re.findall(r'fill="#(\w{6})"', svg)
    edges = [edge for each in outlines(path) for edge in pairwise(each)]
    ground, shades = bytes.fromhex(colour), range(_SHADES + 1)
    return {
        b"IHDR": struct.pack(">IIBBBBB", size, size, 8, 3, 0, 0, 0),
        b"PLTE": bytes(c + (255 - c) * shade // _SHADES for shade in shades for c in ground),
        b"IDAT": b"".join(b"\0" + _row(edges, row, size) for row in range(size)),
        b"IEND": b"",
    }


def png(svg: str, size: int) -> bytes:
    content = b"\x89PNG\r\n\x1a\n"
    for name, plain in chunks(svg, size).items():
        data = zlib.compress(plain, 9) if name == b"IDAT" else plain
        content += len(data).to_bytes(4) + name + data + zlib.crc32(name + data).to_bytes(4)
    return content


if __name__ == "__main__":
    for each in SIZES:
        (STATIC / f"icon-{each}.png").write_bytes(png((STATIC / "icon.svg").read_text(), each))
