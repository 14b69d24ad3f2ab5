"""Adapts libraries that are linked with a stand-in for a future glibc, and loads them with ours."""

from __future__ import annotations

import ctypes
import platform
import re
import subprocess
from pathlib import Path

import pytest

from builders import old_glibc
from tests.support.requirements import require_programs

FUTURE = "GLIBC_2.99"
SOURCE = """
long __isoc23_strtol(const char *, char **, int);
int __isoc23_sscanf(const char *, const char *, ...);
int clock_getres(int, void *);

long number(const char *text) { return __isoc23_strtol(text, 0, 0); }
int scanned(const char *text) { int n = 0; __isoc23_sscanf(text, "n=%d", &n); return n; }
int unchanged(void) { return clock_getres(0, 0); }
"""
NEW_FUNCTIONS = ("__isoc23_strtol", "__isoc23_sscanf")
WIDTHS = [(), ("-m32",)] if platform.machine() == "x86_64" else [()]


def linked(
    directory: Path, versions: dict[str, tuple[str, ...]], source: str = SOURCE, options=()
) -> Path:
    """Compile a library against a libc.so.6 that has these functions in these versions."""
    require_programs("gcc", "readelf")
    functions = [name for names in versions.values() for name in names]
    (directory / "libc.c").write_text("".join(f"void {name}(void) {{}}\n" for name in functions))
    blocks = (f"{version} {{ {'; '.join(names)}; }};\n" for version, names in versions.items())
    (directory / "libc.map").write_text("".join(blocks))
    (directory / "sample.c").write_text(source)
    gcc = ["gcc", *options, "-shared", "-fPIC", "-nostdlib", "-fno-builtin", "-fno-stack-protector"]
    versioned = "-Wl,--version-script=libc.map,-soname=libc.so.6"
    subprocess.run([*gcc, versioned, "libc.c", "-o", "stand-in.so"], cwd=directory, check=True)
    subprocess.run([*gcc, "sample.c", "stand-in.so", "-o", "sample.so"], cwd=directory, check=True)
    return directory / "sample.so"


def too_new(directory: Path, options=()) -> Path:
    versions = {"GLIBC_2.17": ("clock_getres",), FUTURE: NEW_FUNCTIONS}
    return linked(directory, versions, options=options)


def test_an_adapted_library_loads_and_calls_the_older_functions(tmp_path: Path) -> None:
    library = too_new(tmp_path)
    with pytest.raises(OSError, match=FUTURE):
        ctypes.CDLL(library)
    old_glibc.adapt(library)
    loaded = ctypes.CDLL(library)
    assert (loaded.number(b"0x2a"), loaded.scanned(b"n=7"), loaded.unchanged()) == (42, 7, 0)
    assert loaded.number(b"0b101") == 0


def test_a_copy_is_adapted_and_its_original_stays(tmp_path: Path) -> None:
    library, copy = too_new(tmp_path), tmp_path / "adapted" / "copy.so"
    before = library.read_bytes()
    old_glibc.copy_adapted(library, copy)
    assert ctypes.CDLL(copy).number(b"0x2a") == 42
    assert library.read_bytes() == before


def test_a_function_that_no_library_has_ends_the_build(tmp_path: Path) -> None:
    source = "int only_in_newer(void); int call(void) { return only_in_newer(); }"
    library = linked(tmp_path, {"GLIBC_2.17": ("clock_getres",)}, source)
    with pytest.raises(OSError, match="undefined symbol: only_in_newer"):
        old_glibc.copy_adapted(library, tmp_path / "copy.so")


@pytest.mark.parametrize("options", WIDTHS)
def test_readelf_accepts_a_library_only_once_it_is_adapted(tmp_path: Path, options) -> None:
    library = too_new(tmp_path, options)
    with pytest.raises(SystemExit, match=f"sample.so needs {FUTURE}, which Debian 12"):
        old_glibc.require_compatible(library)
    size = library.stat().st_size
    old_glibc.adapt(library)
    old_glibc.require_compatible(library)
    symbols = subprocess.check_output(["readelf", "--dyn-syms", "--wide", library], text=True)
    expected = {"strtol", "__isoc99_sscanf", "clock_getres@GLIBC_2.17"}
    assert set(re.findall(r"UND (\S+)", symbols)) == expected
    assert library.stat().st_size == size


@pytest.mark.parametrize("version", ["GLIBC_2.36", "GLIBC_2.4", "GLIBC_ABI_DT_RELR", "OTHER_9.9"])
def test_what_debian_12_has_is_left_alone(tmp_path: Path, version: str) -> None:
    library = linked(tmp_path, {"GLIBC_2.17": ("clock_getres",), version: NEW_FUNCTIONS})
    before = library.read_bytes()
    old_glibc.adapt(library)
    old_glibc.require_compatible(library)
    assert library.read_bytes() == before


def test_a_library_that_needs_no_version_is_left_alone(tmp_path: Path) -> None:
    library = linked(tmp_path, {FUTURE: NEW_FUNCTIONS}, "int one(void) { return 1; }")
    before = library.read_bytes()
    old_glibc.adapt(library)
    assert library.read_bytes() == before


@pytest.mark.parametrize(
    ("versions", "named"),
    [
        ({"GLIBC_2.17": NEW_FUNCTIONS, "GLIBC_2.37": ("clock_getres",)}, "clock_getres"),
        ({"GLIBC_2.17": ("clock_getres",), "GLIBC_ABI_NEW": NEW_FUNCTIONS}, "GLIBC_ABI_NEW"),
        ({FUTURE: NEW_FUNCTIONS}, FUTURE),
    ],
    ids=["unknown function", "feature of the loader", "no older version"],
)
def test_any_other_need_ends_the_build(tmp_path: Path, versions, named: str) -> None:
    library = linked(tmp_path, versions)
    before = library.read_bytes()
    with pytest.raises(SystemExit, match=f"sample.so needs {named}, which Debian 12"):
        old_glibc.adapt(library)
    assert library.read_bytes() == before
    with pytest.raises(SystemExit, match="sample.so needs GLIBC_"):
        old_glibc.require_compatible(library)


def test_each_older_name_fits_into_the_place_of_the_newer() -> None:
    assert all(len(older) <= len(name) for name, older in old_glibc.OLDER_NAMES.items())
