"""Fuzz the parsers, each in a process of its own.

    python -m tests.fuzz.run --seconds 600 [TARGET ...]

The corpus and the inputs that fail are kept in `--directory`, and a later run continues from them.
`--runs` and `--seed` with a new directory make a run repeatable, if PYTHONHASHSEED is set and
`setarch -R` fixes the memory addresses. `--replay FILE TARGET` checks one input.
"""

from __future__ import annotations

import argparse
import ast
import inspect
import multiprocessing
import os
import random
import re
import sys
import zlib
from pathlib import Path

from tests.fuzz import backup, friends, policies, s3, storage, wire

TARGETS = s3.TARGETS | policies.TARGETS | wire.TARGETS | storage.TARGETS | backup.TARGETS
TARGETS |= friends.TARGETS
INPUT_BYTES_MAX = 4096
INPUT_SECONDS_MAX = 30
"""An input that takes longer counts as a hang."""
REPEATABLE = ["-use_cmp=0", "-use_memmem=0", "-entropic=0", "-rss_limit_mb=0", "-cross_over=0"]
"""Turns off the parts of libFuzzer that depend on timing or on the contents of unrelated memory."""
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
    import atheris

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
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=", ".join(TARGETS))
    length = parser.add_mutually_exclusive_group(required=True)
    length.add_argument("--seconds", type=int, help="time for each target")
    length.add_argument("--runs", type=int, help="number of inputs for each target")
    length.add_argument("--replay", type=Path, metavar="FILE", help="check this input only")
    parser.add_argument("--seed", type=int, default=0, help="0, the default, picks one at random")
    parser.add_argument("--directory", type=Path, default=Path("build/fuzz"))
    arguments = parser.parse_args()
    if unknown := set(arguments.targets) - set(TARGETS):
        parser.error(f"unknown targets: {', '.join(sorted(unknown))}")
    names = arguments.targets or list(TARGETS)
    if arguments.replay:
        for name in names:
            is_accepted = TARGETS[name].check(arguments.replay.read_bytes())
            sys.stdout.write(f"{name}: {'accepted' if is_accepted else 'rejected'}\n")
        return 0
    seconds = arguments.seconds
    limit = f"-runs={arguments.runs}" if seconds is None else f"-max_total_time={seconds}"
    flags = [limit, f"-seed={arguments.seed}"]
    if arguments.seed:
        flags += REPEATABLE
    passed = [fuzz(name, arguments.directory / name, flags) for name in names]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
