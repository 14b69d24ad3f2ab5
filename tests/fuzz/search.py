"""The fuzz targets, and the search with atheris. `run.py` starts this module with Python 3.14.

python -m tests.fuzz.search DIRECTORY TARGET,... [libFuzzer's flags]
"""

from __future__ import annotations

import ast
import inspect
import multiprocessing
import os
import random
import re
import sys
import zlib
from pathlib import Path

lazy import atheris

from tests.fuzz import backup, friends, policies, s3, storage, wire

TARGETS = s3.TARGETS | policies.TARGETS | wire.TARGETS | storage.TARGETS | backup.TARGETS
TARGETS |= friends.TARGETS
INPUT_BYTES_MAX = 4096
INPUT_SECONDS_MAX = 30
"""An input that takes longer counts as a hang."""
TOKENS = [b"\xff", b"\xc3\xa9", b"\xc2\xb2", b"%ff", b"%C3%A9", b"\\ud800", b"1e999", b"NaN"]
TOKENS += [b"9" * 24, b"0001", b"9999", b"null", b"true", b"[]", b"{}"]
"""Values that parsers tend to overlook."""


def _functions(namespace, module):
    for value in vars(namespace).values():
        if inspect.isclass(value):
            if value.__module__ == module.__name__:
                yield from _functions(value, module)
            continue
        function = inspect.unwrap(value.fget if isinstance(value, property) else value)
        if inspect.isfunction(function) and function.__code__.co_filename == module.__file__:
            yield function


def _words(modules) -> list[bytes]:
    """Return `TOKENS` and the short literals in the modules."""
    words = set(TOKENS)
    for module in modules:
        for node in ast.walk(ast.parse(inspect.getsource(module))):
            if isinstance(node, ast.Constant) and isinstance(node.value, str | bytes):
                word = node.value
                word = word.encode(errors="surrogatepass") if isinstance(word, str) else word
                if 0 < len(word) <= 40 and b" " not in word:
                    words.add(word)
    return sorted(words)


def _fuzz(name: str, directory: Path, flags: list[str]) -> None:
    """Run libFuzzer, which ends the process."""
    with (directory / "log").open("wb") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
    target, corpus = TARGETS[name], directory / "corpus"
    for number, seed in enumerate([*target.seeds, *target.regressions]):
        (corpus / f"seed-{number}").write_bytes(seed)
    words = _words(target.modules)
    entries = ("".join(f"\\x{byte:02x}" for byte in word) for word in words)
    (directory / "dictionary").write_text("".join(f'"{entry}"\n' for entry in entries))
    for module in target.modules:
        for function in dict.fromkeys(_functions(module, module)):
            atheris.instrument_func(function)
    flags += [f"-dict={directory}/dictionary", f"-artifact_prefix={directory}/", "-reload=0"]
    flags += [f"-max_len={INPUT_BYTES_MAX}", f"-timeout={INPUT_SECONDS_MAX}"]

    def check(data: bytes) -> None:
        try:
            target.check(data)
        except Exception as error:
            # libFuzzer saves the input in an exit handler, which a forked process does not run.
            path = directory / f"failure-{zlib.crc32(data):08x}"
            path.write_bytes(data)
            error.add_note(f"The input is in {path}: {data[:1000]!r}")
            raise

    def mutate(data: bytes, size_max: int, seed: int) -> bytes:
        """Replace a whole word in one of four cases, which keeps a text format's syntax intact."""
        if seed % 4 or not (found := list(re.finditer(rb"[A-Za-z0-9]+", data))):
            return atheris.Mutate(data, size_max)
        rng = random.Random(seed)
        start, end = rng.choice(found).span()
        return (data[:start] + rng.choice(rng.choice([TOKENS, words])) + data[end:])[:size_max]

    atheris.Setup([name, *flags, str(corpus)], check, custom_mutator=mutate)
    atheris.Fuzz()


def fuzz(name: str, directory: Path, flags: list[str]) -> bool:
    """Fuzz one target and report the result. Return whether nothing was found."""
    (directory / "corpus").mkdir(parents=True, exist_ok=True)
    sys.stdout.flush()
    child = multiprocessing.get_context("fork").Process(target=_fuzz, args=(name, directory, flags))
    child.start()
    child.join()
    log = (directory / "log").read_text(errors="replace")
    done = re.search(r"^#(\d+)\s+DONE\s+cov: (\d+)", log, re.MULTILINE)
    if child.exitcode == 0 and done:
        sys.stdout.write(f"{name}: {done[1]} inputs, {done[2]} edges\n")
        return True
    sys.stdout.write(f"{name}: FAILED\n{log[-4000:]}\n")
    return False


def main() -> int:
    directory, names, *flags = sys.argv[1:]
    passed = [fuzz(name, Path(directory, name), flags) for name in names.split(",")]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
