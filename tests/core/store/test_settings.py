"""Tests for cluster settings (named documents), on real tables."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from garage_lite.core.errors import Forbidden, InvalidArgument
from garage_lite.core.limits import SHARED_SETTING_BYTES_MAX, SHARED_SETTINGS_MAX
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.settings import SharedSettings
from tests.core.tables_on_disk import TablesOnDisk


async def test_a_setting_is_there_after_a_restart_until_it_is_unset(tmp_path: Path) -> None:
    disk = await TablesOnDisk.open(tmp_path)
    settings = SharedSettings(disk.tables, await CatalogCache.load(disk.tables))
    assert settings.get("alerts") is None
    await settings.set("alerts", {"to": ["a@example.org"], "on": True})
    await disk.close()

    disk = await TablesOnDisk.open(tmp_path, disk.clock)
    settings = SharedSettings(disk.tables, await CatalogCache.load(disk.tables))
    assert settings.get("alerts") == {"to": ["a@example.org"], "on": True}
    await settings.set("alerts", None)
    assert settings.get("alerts") is None
    await disk.close()


async def test_a_change_sees_what_is_there_and_may_refuse(tmp_path: Path) -> None:
    disk = await TablesOnDisk.open(tmp_path)
    settings = SharedSettings(disk.tables, await CatalogCache.load(disk.tables))

    def one_more(number: Any) -> Any:
        if number == 2:
            raise Forbidden("enough")
        return (number or 0) + 1

    assert [await settings.change("n", one_more) for _ in range(2)] == [1, 2]
    with pytest.raises(Forbidden, match="enough"):
        await settings.change("n", one_more)
    assert settings.get("n") == 2
    await disk.close()


async def test_settings_are_bounded(tmp_path: Path) -> None:
    disk = await TablesOnDisk.open(tmp_path)
    settings = SharedSettings(disk.tables, await CatalogCache.load(disk.tables))
    with pytest.raises(InvalidArgument, match="too long"):
        await settings.set("n", "x" * SHARED_SETTING_BYTES_MAX)
    for name in ("", "É", "a b", "x" * 101):
        with pytest.raises(InvalidArgument, match="not a valid setting name"):
            await settings.set(name, 1)
    for number in range(SHARED_SETTINGS_MAX):
        await settings.set(f"n{number}", number)
    with pytest.raises(InvalidArgument, match="too many"):
        await settings.set("one-more", 1)
    await settings.set("n0", "still changes")
    assert settings.get("n0") == "still changes" and settings.get("one-more") is None
    await disk.close()
