"""Refuses an `assert` of a testinfra object, which is true whatever the host has answered."""

from __future__ import annotations

import ast
import linecache
import sys
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from rke2_acceptance.findings.verdicts import INTERNAL_PACKAGES, InconclusiveError
from rke2_acceptance.gates.sources import format_location
from rke2_acceptance.queries.findings import Finding, Fix

if TYPE_CHECKING:
    from types import FrameType

# The first of these that an object has is what its author most likely meant.
_ATTRIBUTES: Final = (
    *("succeeded", "is_running", "is_installed", "is_listening", "is_reachable"),
    *("exists", "is_partition"),
)


def refuse_bare_objects(config: pytest.Config) -> None:
    """Give testinfra's objects a truth value that only an `assert` cannot use."""
    from testinfra.backend.base import CommandResult
    from testinfra.modules.addr import _AddrPort
    from testinfra.modules.base import Module

    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    for kind in (CommandResult, Module, _AddrPort):
        patch.setattr(kind, "__bool__", _get_truth_value, raising=False)


def _get_truth_value(value: object) -> bool:
    """Return True, as Python does by default, or raise `InconclusiveError` inside an `assert`."""
    frame = sys._getframe(1)
    if frame.f_globals.get("__name__", "").partition(".")[0] in INTERNAL_PACKAGES:
        return True
    conditions = _list_conditions(frame.f_code.co_filename, frame.f_lineno)
    if not conditions or _is_guard(value, frame, conditions):
        return True
    location = format_location(Path(frame.f_code.co_filename), frame.f_lineno)
    attribute = next((name for name in _ATTRIBUTES if hasattr(type(value), name)), None)
    advice = f"its attribute `.{attribute}`" if attribute else "one of its attributes"
    observed = f"{location} asserts a testinfra object, which is always true"
    raise InconclusiveError(Finding(observed, hint=Fix(f"assert {advice}")))


def _is_guard(value: object, frame: FrameType, conditions: list[ast.expr]) -> bool:
    """Return whether the assertion only rules out None, as in `assert result and result.rc`."""
    variables = {**frame.f_globals, **frame.f_locals}
    for node in (node for condition in conditions for node in ast.walk(condition)):
        match node:
            case ast.Attribute(value=ast.Name(name)) if variables.get(name) is value:
                return True
    return False


@lru_cache(maxsize=256)
def _list_conditions(filename: str, line: int) -> list[ast.expr]:
    """Return the condition of the `assert` at this line, and the later ones of its function."""
    with suppress(SyntaxError, ValueError, RecursionError):
        tree = ast.parse("".join(linecache.getlines(filename)))
        for scope in ast.walk(tree):
            if isinstance(scope, ast.FunctionDef) and scope.lineno <= line <= _get_end(scope):
                later = [
                    node
                    for node in ast.walk(scope)
                    if isinstance(node, ast.Assert) and line <= _get_end(node)
                ]
                is_asserting = any(node.lineno <= line for node in later)
                return [node.test for node in later] if is_asserting else []
    return []


def _get_end(statement: ast.stmt) -> int:
    """Return the number of a statement's last line."""
    return statement.end_lineno or statement.lineno
