"""Photos and videos for browser tests, and a count of what a page loads over the network."""

from __future__ import annotations

import struct
from base64 import b64decode
from typing import Any
from urllib.parse import unquote

from playwright.sync_api import Page

_NOISY = """async ([width, height, type, quality, top]) => {
  const canvas = new OffscreenCanvas(width, height);
  const context = canvas.getContext("2d");
  let seed = 1;
  // Noise at several scales is as hard to compress in a thumbnail as foliage is.
  for (const [cells, alpha] of [[6, 1], [40, 0.4], [200, 0.25], [width / 2, 0.1]]) {
    const noise = new ImageData(cells, Math.ceil((cells * height) / width));
    for (let at = 0; at < noise.data.length; at++)
      noise.data[at] = at % 4 === 3 ? 255 : (seed = (seed * 48271) % 2147483647) % 256;
    context.globalAlpha = alpha;
    context.drawImage(await createImageBitmap(noise), 0, 0, width, height);
  }
  context.globalAlpha = 1;
  context.fillStyle = top;
  context.fillRect(0, 0, width, height / 2);
  const reader = new FileReader();
  reader.readAsDataURL(await canvas.convertToBlob({ type, quality }));
  await new Promise((resolve) => (reader.onload = resolve));
  return reader.result.split(",")[1];
}"""


def noisy(
    page: Page,
    width: int,
    height: int,
    kind: str = "jpeg",
    quality: float = 0.9,
    top: str = "#0000",
) -> bytes:
    """Return an image without Exif. Its upper half has the colour `top`."""
    return b64decode(page.evaluate(_NOISY, [width, height, f"image/{kind}", quality, top]))


def with_exif(
    image: bytes, preview: bytes, orientation: int, order: str = "<", start: int = 56
) -> bytes:
    """Return a JPEG file with an Exif segment in this byte order."""
    tiff = b"II" if order == "<" else b"MM"
    tiff += struct.pack(f"{order}HI H2HI2HI", 42, 8, 1, 0x112, 3, 1, orientation, 0, 26)
    tiff += struct.pack(
        f"{order}H 2H2I 2H2I I", 2, 0x201, 4, 1, start, 0x202, 4, 1, len(preview), 0
    )
    exif = b"Exif\0\0" + tiff + preview
    return b"\xff\xd8\xff\xe1" + (len(exif) + 2).to_bytes(2) + exif + image[2:]


def video(page: Page, seconds: int) -> bytes:
    """Return a WebM file with one frame a second. A lossy WebP image holds a VP8 key frame."""

    def box(name: str, *content: bytes | int) -> bytes:
        body = b"".join(part.to_bytes(4) if isinstance(part, int) else part for part in content)
        return bytes.fromhex(name) + (len(body) | 1 << 28).to_bytes(4) + body

    def cues(first: int) -> bytes:
        places = [box("b7", box("f7", 1), box("f1", first + n * len(clusters[0]))) for n in times]
        return box("1c53bb6b", *(box("bb", box("b3", n * 1000), places[n]) for n in times))

    webp, times = noisy(page, 640, 360, "webp"), range(seconds)
    frame = webp[webp.index(b"VP8 ") + 8 :]
    clusters = [
        box("1f43b675", box("e7", n * 1000), box("a3", b"\x81\0\0\x80", frame)) for n in times
    ]
    head = box("1549a966", box("2ad7b1", 10**6), box("4489", struct.pack(">d", seconds * 1000)))
    track = box("d7", 1), box("73c5", 1), box("83", 1), box("86", b"V_VP8")
    head += box("1654ae6b", box("ae", *track, box("e0", box("b0", 640), box("ba", 360))))
    segment = box("18538067", head, cues(len(head) + len(cues(0))), *clusters)
    return box("1a45dfa3", box("4282", b"webm")) + segment


class Traffic:
    """Counts the bytes of each response, with its headers. One from the cache has none."""

    def __init__(self, page: Page) -> None:
        self._urls: dict[str, str] = {}
        self._bytes: dict[str, int] = {}
        session = page.context.new_cdp_session(page)
        session.on("Network.requestWillBeSent", self._started)
        session.on("Network.dataReceived", self._received)
        session.on("Network.loadingFinished", self._finished)
        session.send("Network.enable")

    def _started(self, event: dict[str, Any]) -> None:
        if event["request"]["url"].startswith("http"):
            self._urls[event["requestId"]] = unquote(event["request"]["url"])

    def _received(self, event: dict[str, Any]) -> None:
        before = self._bytes.get(event["requestId"], 0)
        self._bytes[event["requestId"]] = before + event["encodedDataLength"]

    def _finished(self, event: dict[str, Any]) -> None:
        self._bytes[event["requestId"]] = event["encodedDataLength"]

    def sizes(self, *parts: str) -> list[int]:
        """Return the sizes of the network's responses whose URL has one of `parts`, or of all."""
        return [
            self._bytes[id]
            for id, url in self._urls.items()
            if self._bytes.get(id) and (not parts or any(part in url for part in parts))
        ]
