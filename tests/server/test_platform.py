"""Tests what differs between platforms: the width of time_t and the place of the CA bundle."""

from __future__ import annotations

import os
import time
from datetime import UTC, datetime

import pytest

from garage_lite import system
from garage_lite.cli.shell.tables import format_time
from garage_lite.core.disk.fs.attributes import set_date_if_allowed
from garage_lite.web.s3.archive import zip_stream


@pytest.fixture
def paris_with_32_bits():
    real = time.localtime

    def narrow(seconds):
        if not -(2**31) <= seconds < 2**31:
            raise OverflowError("timestamp out of range for platform time_t")
        return real(seconds)

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        patch.setattr(time, "localtime", narrow)
        yield real
    time.tzset()


@pytest.mark.parametrize("year", [2038, 2040, 2041, 2100, 9999])
def test_the_offset_is_right_beyond_2038(paris_with_32_bits, year):
    start = int(datetime(year, 1, 1, 12, tzinfo=UTC).timestamp())
    for seconds in range(start, start + 365 * 86_400, 86_400):
        assert system.offset_ms(seconds * 1000) == paris_with_32_bits(seconds).tm_gmtoff * 1000


def test_a_zip_takes_a_date_beyond_2038(paris_with_32_bits, monkeypatch):
    class Narrow(datetime):
        fromtimestamp = None

        def astimezone(self, zone=None):
            if zone is None:
                time.localtime(self.timestamp())
            return super().astimezone(zone)

    monkeypatch.setattr(zip_stream, "datetime", Narrow)
    # 7 May 2040 at 12:40 in Paris, and the first day that the format has
    assert zip_stream._dos_time(2_220_000_000_000, None) == (0x6500, 0x78A7)
    assert zip_stream._dos_time(-3_000_000_000_000, None) == (0, 0x21)


def test_an_export_goes_on_without_a_date_beyond_time_t(tmp_path):
    with (tmp_path / "file").open("wb") as file:
        set_date_if_allowed(file.fileno(), 10**9)
        set_date_if_allowed(file.fileno(), 2**63 * 10**9)
    assert (tmp_path / "file").stat().st_mtime == 1


def test_a_time_beyond_2038_is_shown(paris_with_32_bits):
    assert format_time("2050-07-01T10:00:00Z") == "2050-07-01 12:00:00 +02:00"


@pytest.mark.parametrize(
    ("on_debian", "given", "is_set"),
    [(False, {}, True), (True, {}, False), (False, {"SSL_CERT_DIR": "/own"}, False)],
)
def test_a_ca_bundle_is_found_unless_one_is_known(tmp_path, monkeypatch, on_debian, given, is_set):
    built_in, bundle = tmp_path / "cert.pem", tmp_path / "bundle.pem"
    bundle.touch()
    if on_debian:
        built_in.touch()
    monkeypatch.setattr(system, "CA_BUNDLES", (str(built_in), str(bundle)))
    monkeypatch.setattr(os, "environ", dict(given))
    system.find_certificate_authorities()
    assert os.environ.get("SSL_CERT_FILE") == (str(bundle) if is_set else None)
