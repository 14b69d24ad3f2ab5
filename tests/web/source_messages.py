"""Finds the server's messages in the source."""

import ast
import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

import garage_lite

SOURCE = Path(garage_lite.__file__).parent
INTERNAL_ERRORS = ("AssertionError", "InvariantBroken", "RuntimeError", "TypeError", "ValueError")
MESSAGE_ARGUMENT = {"as_message": 0, "with_code": 0, "coded": 1}
"""The functions that make a message, and the position of their argument that is its text."""


class Found(NamedTuple):
    """The templates in one file, as the catalogs have them."""

    marked: set
    """Template strings, and the texts that are given to a function that makes a message."""
    raised: set
    formatted: set
    """Those of f-strings, which have lost their template when they are shown."""
    constant: set
    codes: list
    """Each code, with the names of its values."""


def template(node):
    """Return the template of any kind of string, without its final period, or None."""
    if isinstance(node, ast.JoinedStr | ast.TemplateStr):
        parts = (part.value if isinstance(part, ast.Constant) else "{}" for part in node.values)
        return "".join(parts).strip().removesuffix(".")
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value.strip().removesuffix(".")
    return None


def has_words(text):
    return bool(text and re.search("[A-Za-z]{2}", text))


def _counts(node):
    """Yield the templates of the calls of `format_count` within a template string."""
    for call in ast.walk(node):
        match call:
            case ast.Call(ast.Name("format_count"), [_, ast.Constant(noun)]):
                yield from (f"{{}} {noun}", f"{{}} {noun}s")


def _value_names(call):
    if call.keywords:
        return call.keywords[0].value.value.split()
    return [each.str for each in ast.walk(call.args[1]) if isinstance(each, ast.Interpolation)]


def _literal(argument, nodes):
    """Return an argument, or what was last assigned to it in an earlier line."""
    if not isinstance(argument, ast.Name):
        return argument
    earlier = (n for n in nodes if isinstance(n, ast.Assign) and n.lineno < argument.lineno)
    own = [n for n in earlier if ast.unparse(n.targets[0]) == argument.id]
    return max(own, key=lambda each: each.lineno).value if own else argument


def found_in(text):
    nodes = list(ast.walk(ast.parse(text)))
    found = Found(set(), set(), set(), set(), [])
    pieces = set()
    for node in nodes:
        match node:
            case ast.TemplateStr():
                found.marked.update([template(node), *_counts(node)])
                pieces.update(node.values)
            case ast.JoinedStr():
                found.formatted.add(template(node))
                pieces.update(node.values)
            case ast.Constant() if node not in pieces:
                found.constant.add(template(node))
            case ast.Call(ast.Name(name), arguments) if name in MESSAGE_ARGUMENT:
                found.marked.add(template(_literal(arguments[MESSAGE_ARGUMENT[name]], nodes)))
                if name == "coded" and isinstance(arguments[0], ast.Constant):
                    found.codes.append((arguments[0].value, _value_names(node)))
            case ast.Raise(ast.Call(error, arguments)):
                if not ast.unparse(error).endswith(INTERNAL_ERRORS):
                    texts = map(template, arguments)
                    found.raised.update(each for each in texts if each and " " in each)
    return Found(*({each for each in kind if has_words(each)} for kind in found[:-1]), found.codes)


@cache
def by_file():
    """Return what each file has, by its path in the package. The commands are only in English."""
    paths = {str(path.relative_to(SOURCE)): path for path in SOURCE.rglob("*.py")}
    return {
        name: found_in(path.read_text(encoding="utf-8"))
        for name, path in paths.items()
        if not name.startswith("cli/")
    }


def everywhere(kind, within=""):
    """Return the templates of one kind in all files whose path begins with `within`."""
    chosen = (found for name, found in by_file().items() if name.startswith(within))
    return {each for found in chosen for each in getattr(found, kind)}
