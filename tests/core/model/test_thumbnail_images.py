"""Tests of which images are accepted as thumbnails."""

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.thumbnail_images import check_thumbnail, image_type
from tests.support.thumbnail_images import extended, frame, jpeg, lossless, lossy, segment


def test_small_pictures_are_accepted() -> None:
    jpegs = [jpeg(size=32768), jpeg(frames=frame(1024, 1, 0xC2))]
    webps = [lossy(1024, 1024), lossless(1024, 1), extended(1, 1024, flags=0x30)]
    for image in jpegs + webps:
        check_thumbnail(image, 4000, 3000)
        assert image_type(image) == ("image/jpeg" if image in jpegs else "image/webp")


def test_everything_else_is_refused() -> None:
    hidden = segment(0xE1, frame(10, 10))
    for image in (
        b"<svg onload=alert(1)>" * 9,
        b"\x89PNG\r\n\x1a\n" + bytes(99),
        jpeg(size=32769),
        *(jpeg(frames=frame(*size)) for size in ((1025, 1), (1, 1025), (10, 0))),
        *(jpeg(frames=each) for each in (b"", hidden, hidden + frame(9000, 9000))),
        jpeg(frames=frame(10, 10) + frame(9000, 9000)),
        jpeg(frames=frame(9000, 9000, 0xC9) + frame(10, 10)),
        *(kind(*size) for kind in (lossy, lossless, extended) for size in ((1025, 1), (1, 1025))),
        extended(10, 10, flags=2),
        lossy() + b"more",
        *(whole[:end] for whole in (jpeg(), lossy()) for end in range(28)),
    ):
        with pytest.raises(InvalidArgument, match="JPEG or WebP"):
            check_thumbnail(image, 1, 1)
    for size in (0, 1), (1, -1), (1, 1_000_001):
        with pytest.raises(InvalidArgument, match="width and the height"):
            check_thumbnail(jpeg(), *size)
