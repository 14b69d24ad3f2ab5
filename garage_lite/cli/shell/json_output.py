"""The output of `--json`.

A command passes its result to `context.json`, and prints its text as usual. With `--json`, standard
output gets the result and the text is discarded. So both forms have the same exit code and the same
messages on standard error.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from typing import TextIO


def notice_stream() -> TextIO:
    """Return the stream for text that must be read even with `--json`, such as a warning. That is
    stdout, or stderr while `without_text` discards stdout."""
    return sys.stderr if getattr(sys.stdout, "name", None) == os.devnull else sys.stdout


class JsonOutput:
    """Writes one JSON document. Without `--json`, its methods do nothing."""

    def __init__(self, stream: TextIO | None) -> None:
        self._stream = stream
        self._is_written = False

    @property
    def is_wanted(self) -> bool:
        return self._stream is not None

    def show(self, result: object) -> None:
        """Write the command's result. Call this or `rows` once."""
        if self._stream is not None:
            self._begin()
            print(json.dumps(result, indent=2, allow_nan=False), file=self._stream, flush=True)

    @contextmanager
    def rows(self) -> Iterator[RowWriter]:
        """Write a list row by row, so that it need not fit in memory. After an error the list stays
        open, so that a script can't mistake it for a complete one."""
        if self._stream is not None:
            self._begin()
        writer = RowWriter(self._stream)
        yield writer
        writer.close()

    def _begin(self) -> None:
        assert not self._is_written, "a command has one result"
        self._is_written = True

    @contextmanager
    def without_text(self) -> Iterator[None]:
        """Discard what is printed meanwhile, if JSON is wanted."""
        if self._stream is None:
            yield
            return
        with open(os.devnull, "w", errors="replace") as nowhere, redirect_stdout(nowhere):
            yield


class RowWriter:
    def __init__(self, stream: TextIO | None) -> None:
        self._stream = stream
        self._is_empty = True

    def add(self, row: object) -> None:
        if self._stream is not None:
            before = "[" if self._is_empty else ","
            self._stream.write(f"{before}\n  {json.dumps(row, allow_nan=False)}")
            self._is_empty = False

    def close(self) -> None:
        if self._stream is not None:
            print("[]" if self._is_empty else "\n]", file=self._stream, flush=True)
