"""A wall clock that a test moves for nodes and Go programs alike. Monotonic clocks stay true."""

from __future__ import annotations

import struct
import subprocess
from pathlib import Path

_VDSO_VERSIONS = "LINUX_2.6 { __vdso_*; }; LINUX_2.6.39 { __kernel_*; };"


class SharedClock:
    """Requires gcc, and affects only dynamically linked programs."""

    def __init__(self, directory: Path) -> None:
        self._file, library = directory / "clock", directory / "clock.so"
        versions, source = directory / "versions", Path(__file__).with_suffix(".c")
        versions.write_text(_VDSO_VERSIONS)
        options = ("-shared", "-fPIC", f"-Wl,--version-script={versions}")
        subprocess.run(["gcc", *options, "-o", library, source], check=True)
        self.prefix = ("env", f"LD_PRELOAD={library}", f"CLOCK_FILE={self._file}")
        """Command prefix for a program that follows this clock."""
        self._file.touch()
        self.move_to(0)

    def move_to(self, days_ahead: int) -> None:
        self.ahead_seconds = days_ahead * 86_400
        with self._file.open("r+b") as file:  # in place, because running programs have mapped it
            file.write(struct.pack("q", self.ahead_seconds))
