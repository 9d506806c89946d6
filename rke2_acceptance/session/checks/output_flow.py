"""Reads a user's function to see whether a command's output is what one of its assertions tests.

The statements are read once, from top to bottom. The output is no longer followed where a better
answer may replace it: in a new assignment, after `or` or `else`, or in a loop that tries again.
"""

from __future__ import annotations

import ast
import inspect
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.session.checks.assertion_tracing import parse_source_file

if TYPE_CHECKING:
    from dis import Positions
    from types import CodeType, FrameType

_COLLECTING_METHODS: Final = frozenset({"add", "append", "extend", "update"})
_UNARY_ASSERTIONS: Final = frozenset(
    {"assertTrue", "assertFalse", "assertIsNone", "assertIsNotNone"}
)


@dataclass
class OutputFlow:
    """Whether a value reaches the condition of an `assert`, and whether its function returns it."""

    is_asserted: bool = False
    is_returned: bool = False


def follow_call(frame: FrameType, outermost: CodeType | None) -> OutputFlow:
    """Follow the result of the call that the frame is making, as far as the outermost function."""
    if frame.f_code.co_name.startswith("<"):
        # A lambda or a comprehension has no statements.
        flow = OutputFlow(is_returned=True)
    else:
        flow = follow_value(frame.f_code, call=inspect.getframeinfo(frame, context=0).positions)
    if flow.is_returned and not flow.is_asserted and frame.f_code is not outermost and frame.f_back:
        return follow_call(frame.f_back, outermost)
    return flow


def follow_value(
    code: CodeType, *, call: Positions | None = None, parameter: str = ""
) -> OutputFlow:
    """Follow the result of the call at this position, or else a parameter, through a function."""
    module = parse_source_file(code.co_filename)
    functions = [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef)]
    helpers = {function.name: function for function in functions}
    for function in functions:
        first = function.decorator_list[0] if function.decorator_list else function
        if first.lineno == code.co_firstlineno:
            return _Follower({parameter}, call, helpers).follow(function)
    return OutputFlow()


@dataclass
class _Follower:
    """Follows one value through one function.

    Attributes:
        names: The variables that hold the value, or something made from it.
        call: The position of the call that returns the value, unless it is a parameter.
        helpers: The functions of the same file into which the value is followed, by name.
    """

    names: set[str]
    call: Positions | None
    helpers: dict[str, ast.FunctionDef]

    def follow(self, function: ast.FunctionDef) -> OutputFlow:
        """Return where the value goes in the function."""
        flow = OutputFlow()
        nodes = [node for node in ast.walk(function) if isinstance(node, ast.stmt | ast.Yield)]
        for node in sorted(nodes, key=lambda node: (node.lineno, node.col_offset)):
            match node:
                case ast.Assert():
                    flow.is_asserted |= self._has_value(node.test)
                case ast.For() if self._has_value(node.iter):
                    flow.is_asserted |= _contains(node, ast.Assert)
                    self.names.update(_list_variables(node.target))
                case ast.For() | ast.While() if self._tries_again(node):
                    break
                case ast.Return() | ast.Yield():
                    flow.is_returned |= self._has_value(node)
                case ast.Expr(value=ast.Call() as call):
                    self._collect(call)
                    flow.is_asserted |= self._is_asserted_by(call)
                case ast.Assign() | ast.AnnAssign() | ast.AugAssign():
                    self._assign(node)
        return flow

    def _is_origin(self, node: ast.AST) -> bool:
        """Return whether this is the call. Python 3.11 also calls comprehensions."""
        return (
            self.call is not None
            and isinstance(node, ast.Call | ast.ListComp | ast.SetComp | ast.DictComp)
            and node.end_lineno == self.call.end_lineno
            and self.call.end_col_offset in {None, node.end_col_offset}
        )

    def _tries_again(self, loop: ast.AST) -> bool:
        """Return whether the loop repeats the call until it has an answer."""
        return _contains(loop, ast.Break) and any(map(self._is_origin, ast.walk(loop)))

    def _has_value(self, node: ast.AST) -> bool:
        """Return whether an expression uses the value, and has no alternative but a literal."""
        match node:
            case ast.Name():
                return node.id in self.names
            case ast.IfExp():
                alternatives = [node.body, node.orelse]
            case ast.BoolOp(op=ast.Or()):
                alternatives = node.values
            case _:
                children = ast.iter_child_nodes(node)
                return self._is_origin(node) or any(map(self._has_value, children))
        computed = [value for value in alternatives if _contains(value, ast.Name)]
        return bool(computed) and all(map(self._has_value, computed))

    def _assign(self, node: ast.Assign | ast.AnnAssign | ast.AugAssign) -> None:
        """Record which variables get the value, or lose it."""
        if node.value is None:
            return
        targets = node.targets if isinstance(node, ast.Assign) else [node.target]
        pairs = [(target, node.value) for target in targets]
        if isinstance(targets[0], ast.Tuple) and isinstance(node.value, ast.Tuple):
            pairs = list(zip(targets[0].elts, node.value.elts, strict=False))
        for target, value in pairs:
            if self._has_value(value):
                self.names.update(_list_variables(target))
            elif _contains(value, ast.Name) and not isinstance(node, ast.AugAssign):
                self.names.difference_update(_list_variables(target))

    def _collect(self, call: ast.Call) -> None:
        """Record the collection to which the call adds the value, if it does."""
        method = call.func
        if not isinstance(method, ast.Attribute) or method.attr not in _COLLECTING_METHODS:
            return
        if self._has_value(call):
            self.names.update(_list_variables(method.value))

    def _is_asserted_by(self, call: ast.Call) -> bool:
        """Return whether a helper, or a method such as `assertNotIn`, asserts the value."""
        name = ast.unparse(call.func).rpartition(".")[2]
        if helper := self.helpers.get(name):
            parameters = [item.arg for item in helper.args.args if item.arg != "self"]
            arguments = dict(zip(parameters, call.args, strict=False))
            arguments.update({item.arg: item.value for item in call.keywords if item.arg})
            names = {key for key, value in arguments.items() if self._has_value(value)}
            return _Follower(names, None, {}).follow(helper).is_asserted
        # A further argument is only the message.
        operands = call.args[:1] if name in _UNARY_ASSERTIONS else call.args[:2]
        return name.startswith("assert") and any(map(self._has_value, operands))


def _contains(node: ast.AST, kind: type[ast.AST]) -> bool:
    """Return whether the node, or any node within it, is of this kind."""
    return any(isinstance(inner, kind) for inner in ast.walk(node))


def _list_variables(target: ast.expr) -> list[str]:
    """Return the variables that an assignment to this target changes."""
    if isinstance(target, ast.Tuple | ast.List):
        return [name for item in target.elts for name in _list_variables(item)]
    if isinstance(target, ast.Subscript | ast.Starred):
        return _list_variables(target.value)
    return [target.id] if isinstance(target, ast.Name) else []
