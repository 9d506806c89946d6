"""Refuses an `assert` of a testinfra object or method, which is true whatever the host says.

`if result:` and `assert result and result.rc == 0` are sound, and must keep working. The truth
value therefore looks at the statement that asks for it.
"""

from __future__ import annotations

import ast
import inspect
import linecache
import sys
from contextlib import suppress
from functools import lru_cache, partial, update_wrapper
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import INTERNAL_PACKAGES, InconclusiveError
from rke2_acceptance.procedures.gates.sources import format_location

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from types import FrameType

# The first of these that an object has is what its author most likely meant.
_ATTRIBUTES: Final = (
    *("succeeded", "is_running", "is_installed", "is_listening", "is_reachable"),
    *("exists", "is_partition"),
)
_STATUS_ATTRIBUTES: Final = frozenset({"rc", "exit_status", "succeeded", "failed"})
_MAX_DEPTH: Final = 5
"""How many variables and helpers are followed to find where an asserted value comes from."""


def refuse_bare_objects(config: pytest.Config) -> None:
    """Give testinfra's objects and methods a truth value that only an `assert` cannot use."""
    from testinfra.backend.base import CommandResult
    from testinfra.host import Host
    from testinfra.modules.addr import _AddrPort
    from testinfra.modules.base import Module

    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    for kind in (CommandResult, Module, _AddrPort):
        patch.setattr(kind, "__bool__", _get_truth_value, raising=False)
    for kind in (Host, Module):
        patch.setattr(kind, "__getattribute__", _get_attribute, raising=False)


def _get_attribute(owner: object, name: str) -> object:
    """Return an attribute of a testinfra object. A test gets a method as a `_Method`."""
    __tracebackhide__ = True
    value = object.__getattribute__(owner, name)
    if inspect.ismethod(value) and not _is_internal(sys._getframe(1)):
        return update_wrapper(_Method(value), value)
    return value


def _is_internal(frame: FrameType) -> bool:
    """Return whether the frame runs code of the suite or of one of its libraries."""
    return frame.f_globals.get("__name__", "").partition(".")[0] in INTERNAL_PACKAGES


def _get_truth_value(value: object) -> bool:
    """Return True, as Python does by default, or raise `InconclusiveError` inside an `assert`."""
    frame = sys._getframe(1)
    if _is_internal(frame):
        return True
    function = _find_function(frame.f_code.co_filename, frame.f_lineno)
    assertions = _list_assertions(function, frame.f_lineno) if function else []
    if not function or not assertions:
        return True
    variables = {**frame.f_globals, **frame.f_locals}
    if _is_guard(value, variables, assertions):
        return True
    if _can_be_false(assertions[0].test, function, variables, _MAX_DEPTH):
        return True
    location = format_location(Path(frame.f_code.co_filename), frame.f_lineno)
    if isinstance(value, _Method):
        observed = f"{location} asserts a method that is not called, which is always true"
        hint = Fix(f"call it, as in `.{value.func.__name__}(…)`")
        raise InconclusiveError(Finding(observed, hint=hint))
    attribute = next((name for name in _ATTRIBUTES if hasattr(type(value), name)), None)
    is_direct = _is_direct_query(assertions[0].test, function)
    # A fixture or a helper may have checked the object, or may give None for a bad one.
    if attribute and not is_direct:
        with suppress(NotImplementedError):
            if getattr(value, attribute):
                return True
    advice = f"its attribute `.{attribute}`" if attribute else "one of its attributes"
    if not is_direct:
        advice += ", or that it `is not None`"
    observed = f"{location} asserts a testinfra object, which is always true"
    raise InconclusiveError(Finding(observed, hint=Fix(f"assert {advice}")))


class _Method(partial[object]):
    """A bound method of a testinfra object. Python's own type cannot be given a truth value."""

    __bool__ = _get_truth_value


def _is_guard(value: object, variables: Mapping[str, object], assertions: list[ast.Assert]) -> bool:
    """Return whether the assertion only rules out None, as in `assert result and result.rc`."""
    condition = assertions[0].test
    asserted = ast.dump(condition.values[0] if isinstance(condition, ast.BoolOp) else condition)
    # If a command has failed, a later assertion about its output may hold only for that reason.
    has_failed = vars(value).get("exit_status")
    for assertion in assertions:
        needs_status = has_failed and assertion is not assertions[0]
        for node in ast.walk(assertion.test):
            match node:
                case ast.Attribute(attr=name) if needs_status and name not in _STATUS_ATTRIBUTES:
                    continue
                case ast.Attribute(value=ast.Name(name)) if variables.get(name) is value:
                    return True
                case ast.Attribute(value=ast.Attribute() | ast.Subscript() as owner):
                    if ast.dump(owner) == asserted:
                        return True
    return False


def _is_direct_query(node: ast.expr, function: ast.FunctionDef) -> bool:
    """Return whether an expression is a call such as `host.file(…)`, or a variable for one."""
    from testinfra.modules import modules

    names = {"run", "run_test", "port", *modules}
    sources = _list_assigned_values(function, node.id) if isinstance(node, ast.Name) else [node]
    callees = (source.func for source in sources if isinstance(source, ast.Call))
    return any(isinstance(callee, ast.Attribute) and callee.attr in names for callee in callees)


def _can_be_false(
    node: ast.expr | None, function: ast.FunctionDef, variables: Mapping[str, object], depth: int
) -> bool:
    """Return whether an expression is a search that gives None or False if it finds nothing."""
    sources: list[ast.expr | None] = []
    match node:
        case None | ast.Constant(None | False):
            return True
        case ast.Call(ast.Name("next" | "getattr"), [_, *_, default]):
            sources = [default]
        case ast.Call(ast.Attribute(attr="get" | "pop"), [_, default]):
            sources = [default]
        case ast.Call(ast.Attribute(attr="get"), [_]):
            return True
        case ast.Call(ast.Attribute(attr="run_expect")):
            # This method asserts the exit status itself.
            return True
        case ast.Call(ast.Name("any"), [ast.GeneratorExp(_, loops) | ast.ListComp(_, loops)]):
            return any(loop.ifs for loop in loops)
        case ast.IfExp(_, body, orelse):
            sources = [body, orelse]
        case ast.Name(name):
            sources = list(_list_assigned_values(function, name))
        case ast.Call(called) if inspect.isfunction(helper := _look_up(called, variables)):
            definition = _find_function(helper.__code__.co_filename, helper.__code__.co_firstlineno)
            if definition:
                function = definition
                variables = helper.__globals__
                sources = list(_list_returned_values(definition))
    return depth > 0 and any(
        _can_be_false(item, function, variables, depth - 1) for item in sources
    )


def _look_up(node: ast.expr, variables: Mapping[str, object]) -> object:
    """Return the value of `name` or of `module.name`, or None for any other expression."""
    match node:
        case ast.Name(name):
            return variables.get(name)
        case ast.Attribute(ast.Name(module), name) if inspect.ismodule(variables.get(module)):
            return vars(variables[module]).get(name)
    return None


def _list_assigned_values(function: ast.FunctionDef, name: str) -> Iterator[ast.expr]:
    """Yield each expression that the function assigns to this variable."""
    for node in ast.walk(function):
        match node:
            case ast.Assign([ast.Name(target)], value) | ast.AnnAssign(ast.Name(target), _, value):
                if target == name and value:
                    yield value


def _list_returned_values(function: ast.FunctionDef) -> Iterator[ast.expr | None]:
    """Yield what the function returns, and None if it can run past a final loop or `if`."""
    yield from (node.value for node in ast.walk(function) if isinstance(node, ast.Return))
    match function.body[-1]:
        case ast.For(orelse=[]) | ast.If(orelse=[]):
            yield None


@lru_cache(maxsize=256)
def _find_function(filename: str, line: int) -> ast.FunctionDef | None:
    """Return the outermost function that contains this line."""
    try:
        tree = ast.parse("".join(linecache.getlines(filename)))
    except (SyntaxError, ValueError, RecursionError):
        return None
    functions = (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef))
    return next((node for node in functions if node.lineno <= line <= _get_end(node)), None)


def _list_assertions(function: ast.FunctionDef, line: int) -> list[ast.Assert]:
    """Return the `assert` at this line and the function's later ones, or none if it has none."""
    assertions = (node for node in ast.walk(function) if isinstance(node, ast.Assert))
    later = [node for node in assertions if line <= _get_end(node)]
    later.sort(key=_get_end)
    return later if later and later[0].lineno <= line else []


def _get_end(statement: ast.stmt) -> int:
    """Return the number of a statement's last line."""
    return statement.end_lineno or statement.lineno
