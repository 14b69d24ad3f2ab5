"""Makes a process load the code that tests/mutation/guards.py has compiled.

Python imports this file at its start if this folder is in PYTHONPATH. All processes share an array
in a file. Its first number is that of the active mutant, or 0. Each other one is set when the
mutant with that index would have changed a value, so that only such tests need to run for it.
"""

import builtins
import marshal
import mmap
import os
from importlib.machinery import SourceFileLoader
from pathlib import Path

_FOLDER = Path(os.environ["MUTATION_FOLDER"])
_INSTRUMENTED = marshal.loads((_FOLDER / "code").read_bytes())
_get_original_code = SourceFileLoader.get_code

with (_FOLDER / "shared").open("r+b") as _file:
    SHARED = memoryview(mmap.mmap(_file.fileno(), 0)).cast("I")


def _guard(value, number, forced_value):
    if bool(value) == forced_value:
        return value
    SHARED[number] = 1
    return forced_value if SHARED[0] == number else value


def _get_code(loader, name):
    return _INSTRUMENTED.get(loader.path) or _get_original_code(loader, name)


builtins.__guard__ = _guard
SourceFileLoader.get_code = _get_code
