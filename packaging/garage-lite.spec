# The one PyInstaller spec: a program that needs no Python on the machine it runs on, as one file for
# those who download it and as a folder for packages and images.
# PyInstaller runs it with Analysis, PYZ, EXE, COLLECT and SPECPATH in scope; packaging/builders/freezing.py
# calls it.

import ast
from pathlib import Path

ROOT = Path(SPECPATH).parent
OURS = "garage_lite"

# Of the standard library and of our packages, what a node never imports. Some of it drags a
# shared library along; frozenlist's C part would bring libstdc++ for a fallback that is as good.
UNUSED = """
    _codecs_cn _codecs_hk _codecs_iso2022 _codecs_jp _codecs_kr _codecs_tw _multibytecodec
    aiodns brotli bz2 curses distutils doctest ensurepip frozenlist._frozenlist gunicorn idlelib
    lib2to3 lzma pdb pkg_resources pycparser pydoc readline setuptools sqlite3 test tkinter
    turtle unittest uvloop venv xmlrpc zstandard._cffi zstandard.backend_cffi
""".split()

# The CLI imports its commands by name, which no analysis sees; so all of our modules are named.
MODULES = [
    ".".join(path.relative_to(ROOT).with_suffix("").parts)
    for path in sorted((ROOT / "garage_lite").rglob("*.py"))
    if path.name != "__init__.py"
]

# (file, directory in the bundle): what the web layers serve from beside their code.
DATA = [
    (str(path), str(path.parent.relative_to(ROOT)))
    for path in sorted((ROOT / "garage_lite").rglob("*"))
    if path.is_file() and {"static", "locales", "manual"} & set(path.relative_to(ROOT).parts)
]


def modules_that_need_their_docstrings_or_assertions():
    """Our modules with an assertion, or with an error class, whose docstring is its message."""
    classes, found = [], set()
    for path in (ROOT / OURS).rglob("*.py"):
        name = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.Assert) or getattr(node, "id", "") == "__debug__":
                found.add(name)
            elif isinstance(node, ast.ClassDef):
                bases = {ast.unparse(base).rpartition(".")[2] for base in node.bases}
                classes.append((name, node.name, bases))
    errors = {"GarageLiteError"}
    while subclasses := {name for _, name, bases in classes if bases & errors} - errors:
        errors |= subclasses
    return found | {module for module, name, _ in classes if name in errors}


analysis = Analysis(
    [str(ROOT / "garage_lite" / "__main__.py")],
    pathex=[str(ROOT)],
    datas=DATA,
    # _cffi_backend is imported from C, by PyNaCl's bindings.
    hiddenimports=["_cffi_backend", *MODULES],
    excludes=UNUSED,
)
# Before anything is appended: stripping a finished file would cut its archive off.
options = {"name": "garage-lite", "console": True, "strip": True, "upx": False}
# Where possible, modules are compiled as by `python -OO`: docstrings take 2 MiB of a node's memory.
unoptimized = modules_that_need_their_docstrings_or_assertions()
modules = PYZ(
    [
        (name, path, "PYMODULE-2" if kind == "PYMODULE" and name not in unoptimized else kind)
        for name, path, kind in analysis.pure
    ]
)
# Column numbers take 0.5 MiB, and tracebacks can't show them without the source.
scripts = [*analysis.scripts, ("X no_debug_ranges", None, "OPTION")]
one_file = EXE(modules, scripts, analysis.binaries, analysis.datas, **options)
COLLECT(
    EXE(modules, scripts, exclude_binaries=True, **options),
    analysis.binaries,
    analysis.datas,
    **{**options, "name": "garage-lite-directory"},
)
