"""Finds the guards of a function, and compiles it so that each can be removed at run time.

mutmut negates a condition, which almost any test notices. It never removes one, which only a test
of that guard notices. So the mutants here are:

- the condition of an `if`, a comparison, or an argument such as `is_locked`, always true or false;
- an operand of `and` or `or`, left out;
- an argument `True` or `False`, reversed;
- a call such as `check_quota()` or `require()`, skipped.

Each such expression is wrapped in a call of `__guard__`, which startup/sitecustomize.py defines.
"""

import ast
import hashlib
import re
from collections import Counter
from typing import NamedTuple

from tests.mutation.group import is_chosen

_CHECKING_CALL = re.compile(r"_?(check|require|authorize|verify|refuse|ensure|confirm|raise)")
_BOOLEAN_ARGUMENT = re.compile(r"(is|are|was|has|may|can|must)_")
_SHOWN_CHARACTERS = 60


class Mutant(NamedTuple):
    number: int
    name: str
    """It has no line number, so that it stays the same when other code changes."""
    line: int
    function_digest: str


def functions_of(scope, prefix=""):
    """Yield the qualified name and the node of each function and method."""
    for node in scope.body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield prefix + node.name, node
        elif isinstance(node, ast.ClassDef):
            yield from functions_of(node, f"{prefix}{node.name}.")


def instrument(path, patterns, first_number):
    """Return the code of a module, and the mutants of its functions that match the patterns."""
    tree = ast.parse(path.read_text())
    mutants = []
    for name, function in functions_of(tree):
        if is_chosen(name, patterns):
            wrapper = _Wrapper(f"{path.stem}.{name}", function, first_number + len(mutants))
            function.body = [wrapper.visit(statement) for statement in function.body]
            mutants += wrapper.mutants
    return compile(ast.fix_missing_locations(tree), str(path), "exec"), mutants


def _is_boolean_constant(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, bool)


def _conditions_in(node):
    """Return the expressions that this node evaluates as conditions."""
    match node:
        case ast.If() | ast.IfExp():
            return [node.test]
        case ast.comprehension():
            return node.ifs
        case ast.match_case(guard=ast.expr()):
            return [node.guard]
        case ast.keyword(arg=str()) if _BOOLEAN_ARGUMENT.match(node.arg):
            return [node.value]
        case ast.Compare():
            return [node]
    return []


def _forced_values(function):
    """Return the values that the mutants give to each expression.

    A parent comes before its children, and the first rule that names an expression applies.
    """
    forced = {}
    for node in ast.walk(function):
        if isinstance(node, ast.Call):
            arguments = [*node.args, *(keyword.value for keyword in node.keywords)]
            for argument in filter(_is_boolean_constant, arguments):
                forced[argument] = [not argument.value]
        if isinstance(node, ast.BoolOp):
            for operand in node.values:
                is_default = isinstance(operand, ast.Constant | ast.Tuple | ast.List | ast.Dict)
                if not is_default:
                    forced[operand] = [isinstance(node.op, ast.And)]
        for condition in _conditions_in(node):
            if isinstance(condition, ast.BoolOp):  # The mutants of its operands cover one value.
                forced.setdefault(condition, [isinstance(condition.op, ast.Or)])
            else:
                forced.setdefault(condition, [False, True])
    return forced


def _is_checking_call(node):
    if not isinstance(node, ast.Expr):
        return False
    call = node.value.value if isinstance(node.value, ast.Await) else node.value
    if not isinstance(call, ast.Call):
        return False
    return bool(_CHECKING_CALL.match(ast.unparse(call.func).rpartition(".")[2]))


class _Wrapper(ast.NodeTransformer):
    """Wraps the guards of one function."""

    def __init__(self, name, function, first_number):
        self.mutants = []
        self._name = name
        self._first_number = first_number
        self._digest = hashlib.sha256(ast.dump(function).encode()).hexdigest()
        self._forced = _forced_values(function)
        self._occurrences = Counter()

    def visit(self, node):
        if isinstance(node, ast.Assert):
            return node
        if isinstance(node, ast.keyword) and node.arg == "strict":  # `zip` only asserts with it.
            return node
        is_check = _is_checking_call(node)
        if not is_check and node not in self._forced:
            return self.generic_visit(node)
        text = ast.unparse(node)[:_SHOWN_CHARACTERS]
        wrapped = self.generic_visit(node)
        if is_check:
            runs = self._wrap(ast.Constant(True), False, f"{text} -> skipped", node.lineno)
            return ast.copy_location(ast.If(runs, [wrapped], []), node)
        for value in self._forced[node]:
            wrapped = self._wrap(wrapped, value, f"{text} -> {value}", node.lineno)
        return ast.copy_location(wrapped, node)

    def _wrap(self, expression, forced_value, change, line):
        self._occurrences[change] += 1
        if self._occurrences[change] > 1:
            change += f" ({self._occurrences[change]})"
        number = self._first_number + len(self.mutants)
        self.mutants.append(Mutant(number, f"{self._name}: {change}", line, self._digest))
        arguments = [expression, ast.Constant(number), ast.Constant(forced_value)]
        return ast.Call(ast.Name("__guard__", ast.Load()), arguments, [])
