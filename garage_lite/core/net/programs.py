"""Runs a program that speaks a network protocol for the node, within bounds of time and output."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Final

from garage_lite.core.limits import KIB

OUTPUT_BYTES_MAX: Final = 16 * KIB


async def run_program(
    words: Sequence[str], environment: Mapping[str, str], directory: str, seconds: float
) -> tuple[int, str]:
    """Return the program's exit status and the end of its output.

    Raises TimeoutError, or another OSError if it can't be started. A timeout or a cancellation
    kills the process.
    """
    process = await asyncio.create_subprocess_exec(
        *words,
        cwd=directory,
        env=environment,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,  # Ctrl-C stops the node, which then ends the program
    )
    assert process.stdout is not None
    output = b""
    try:
        async with asyncio.timeout(seconds):
            while part := await process.stdout.read(OUTPUT_BYTES_MAX):
                output = (output + part)[-OUTPUT_BYTES_MAX:]
            return await process.wait(), output.decode("utf-8", "replace")
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()
