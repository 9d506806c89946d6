"""Reads a user's function to see whether a command's output is what one of its assertions tests.

Only the plain cases are followed. A variable that is assigned twice, and a value with an
alternative after `or` or `else`, may have been replaced by a better answer.
"""

from __future__ import annotations

import ast
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.session.checks.assertion_tracing import parse_source_file

if TYPE_CHECKING:
    from types import CodeType, FrameType


@dataclass
class OutputFlow:
    """Whether a value reaches the condition of an `assert`, and whether its function returns it."""

    is_asserted: bool = False
    is_returned: bool = False


def follow_call(frame: FrameType, outermost: CodeType | None) -> OutputFlow:
    """Follow the result of the call that the frame is making, as far as the outermost function."""
    flow = follow_value(frame.f_code, line=frame.f_lineno)
    if flow.is_returned and not flow.is_asserted and frame.f_code is not outermost and frame.f_back:
        return follow_call(frame.f_back, outermost)
    return flow


def follow_value(code: CodeType, *, line: int = 0, parameter: str = "") -> OutputFlow:
    """Follow the result of the call at this line, or else a parameter, through a function."""
    nodes = _list_nodes(code)
    assignments = Counter(name for node in nodes for name in _list_assigned_names(node))
    names = {parameter} - assignments.keys()

    def has_value(node: ast.AST) -> bool:
        if isinstance(node, ast.IfExp) or isinstance(getattr(node, "op", None), ast.Or):
            return False
        if isinstance(node, ast.Name):
            return node.id in names
        is_origin = isinstance(node, ast.Call) and node.func.end_lineno == line
        return is_origin or any(map(has_value, ast.iter_child_nodes(node)))

    flow = OutputFlow()
    for node in nodes:
        if isinstance(node, ast.Assert):
            flow.is_asserted |= has_value(node.test)
        elif isinstance(node, ast.For) and has_value(node.iter):
            flow.is_asserted |= any(isinstance(inner, ast.Assert) for inner in ast.walk(node))
        elif isinstance(node, ast.Return | ast.Yield):
            flow.is_returned |= has_value(node)
        elif has_value(node):
            names.update(name for name in _list_assigned_names(node) if assignments[name] == 1)
    return flow


def _list_nodes(code: CodeType) -> list[ast.stmt | ast.Yield]:
    """Return the function's statements and yields in order, or none without its source."""
    for function in ast.walk(parse_source_file(code.co_filename)):
        if not isinstance(function, ast.FunctionDef):
            continue
        first = function.decorator_list[0] if function.decorator_list else function
        if first.lineno == code.co_firstlineno:
            nodes = [node for node in ast.walk(function) if isinstance(node, ast.stmt | ast.Yield)]
            return sorted(nodes, key=lambda node: (node.lineno, node.col_offset))
    return []


def _list_assigned_names(node: ast.AST) -> list[str]:
    """Return the variables to which a statement assigns its whole value."""
    if not isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign):
        return []
    targets = node.targets if isinstance(node, ast.Assign) else [node.target]
    return [target.id for target in targets if isinstance(target, ast.Name)]
