"""Finds the messages with a code in the source."""

import ast
import re
from functools import cache
from pathlib import Path

import garage_lite


def placeholders(text):
    return set(re.findall(r"\{(\w+)\}", text))


def literal(argument, nodes):
    """Return a literal argument, or the literal that was last assigned to it in an earlier line."""
    if isinstance(argument, ast.Name):
        earlier = (n for n in nodes if isinstance(n, ast.Assign) and n.lineno < argument.lineno)
        own = (n for n in earlier if ast.unparse(n.targets[0]) == argument.id)
        argument = max(own, key=lambda each: each.lineno).value
    return ast.literal_eval(argument)


@cache
def coded_calls():
    """Return the code, the English text and the names of the values of each call of `coded`."""
    found = []
    for path in Path(garage_lite.__file__).parent.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        nodes = list(ast.walk(ast.parse(text))) if "coded import" in text else []
        for node in nodes:
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "coded":
                code, english = (literal(each, nodes) for each in node.args)
                found.append((code, english, {keyword.arg for keyword in node.keywords}))
    return found
