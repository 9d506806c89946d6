"""Reads a user's function to see whether a command's output is what one of its assertions tests.

The statements are read once, from top to bottom. The output is no longer followed where a better
answer may replace it: in a new assignment, after `or` or `else`, or in a loop that tries again.
What the output decides, such as a flag or a count, is followed like the output itself.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rke2_acceptance.session.checks.assertion_tracing import parse_source_file

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from dis import Positions
    from types import CodeType, FrameType, UnionType

_COLLECTING_METHODS: Final = frozenset({"add", "append", "extend", "update"})
_UNARY_ASSERTIONS: Final = frozenset(
    {"assertTrue", "assertFalse", "assertIsNone", "assertIsNotNone"}
)


@dataclass
class OutputFlow:
    """Whether a value is asserted or returned, and which attributes of `self` keep it."""

    is_asserted: bool = False
    is_returned: bool = False
    attributes: set[str] = field(default_factory=set)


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


def follow_fixture(
    flow: OutputFlow, name: str, readers: Iterable[tuple[str, CodeType | None]]
) -> OutputFlow:
    """Follow a value from the fixture of this name through the later fixtures and the test."""
    names: set[str] = set()
    for reader, code in readers:
        if code and not flow.is_asserted:
            names.update(flow.attributes, [name] if flow.is_returned else [])
            flow = follow_value(code, names=names)
            name = reader
    return flow


def follow_value(
    code: CodeType, *, call: Positions | None = None, names: Iterable[str] = ()
) -> OutputFlow:
    """Follow the result of the call at this position, or else variables, through a function."""
    module = parse_source_file(code.co_filename)
    functions = [node for node in ast.walk(module) if isinstance(node, ast.FunctionDef)]
    helpers = {function.name: function for function in functions}
    for function in functions:
        first = function.decorator_list[0] if function.decorator_list else function
        if first.lineno == code.co_firstlineno:
            return _Follower(set(names), call, helpers).follow(function)
    return OutputFlow()


@dataclass
class _Follower:
    """Follows one value through one function.

    Attributes:
        names: The variables that hold the value, or something made from it.
        call: The position of the call that returns the value, unless it is a parameter.
        helpers: The functions of the same file into which the value is followed, by name.
        skipped: The statements that do not run after the call has returned nothing.
        last_decided_line: The last line of the code whose execution depends on the value.
    """

    names: set[str]
    call: Positions | None
    helpers: dict[str, ast.FunctionDef]
    skipped: set[ast.AST] = field(default_factory=set)
    last_decided_line: float = 0

    def follow(self, function: ast.FunctionDef) -> OutputFlow:
        """Return where the value goes in the function."""
        flow = OutputFlow()
        kinds = (ast.stmt, ast.Yield, ast.NamedExpr)
        nodes = [node for node in ast.walk(function) if isinstance(node, kinds)]
        for node in sorted(nodes, key=lambda node: (node.lineno, node.col_offset)):
            if node in self.skipped:
                continue
            is_decided = node.lineno <= self.last_decided_line
            match node:
                case ast.Assert():
                    flow.is_asserted |= self._depends_on_value(node.test)
                case ast.Raise():
                    flow.is_asserted |= is_decided
                case ast.For() if self._has_value(node.iter):
                    flow.is_asserted |= _contains(node, ast.Assert)
                    self.names.update(_list_variables(node.target))
                    self._decide(node)
                case ast.For() | ast.While() if self._tries_again(node):
                    break
                case ast.While(test=test) | ast.Match(subject=test) if self._has_value(test):
                    self._decide(node)
                case ast.If() | ast.Try():
                    self._branch(node)
                case ast.Return() | ast.Yield():
                    flow.is_returned |= self._depends_on_value(node)
                case ast.Expr(value=ast.Call() as call):
                    self._collect(call)
                    flow.is_asserted |= self._is_asserted_by(call)
                case ast.Assign() | ast.AnnAssign() | ast.AugAssign() | ast.NamedExpr():
                    self._assign(node)
        flow.attributes = {name for name in self.names if name.startswith("self.")}
        return flow

    def _branch(self, node: ast.If | ast.Try) -> None:
        """Record which of the statements cannot run, and which depend on the value."""
        body = [inner for statement in node.body for inner in ast.walk(statement)]
        branches = node.orelse if isinstance(node, ast.If) else node.handlers
        others = [inner for statement in branches for inner in ast.walk(statement)]
        if any(map(self._is_origin, body)):
            self.skipped.update(others)
        if isinstance(node, ast.Try) or not self._has_value(node.test):
            return
        self._decide(node)
        returns = isinstance(node.body[-1], ast.Return)
        has_fallback = returns or any(isinstance(inner, ast.Assert) for inner in others)
        if has_fallback and not _holds_without_output(node.test):
            uses = [inner for inner in body if isinstance(inner, ast.Assert | ast.Return)]
            self.skipped.update(filter(self._has_value, uses))

    def _decide(self, node: ast.stmt) -> None:
        """Record that the value controls this statement, and all later ones if it can jump."""
        jumps = _contains(node, ast.Return | ast.Break | ast.Continue)
        last_line = math.inf if jumps else node.end_lineno or 0
        self.last_decided_line = max(self.last_decided_line, last_line)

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
        conditions = [node for node in ast.walk(loop) if isinstance(node, ast.If)]
        exits = [node.test for node in conditions if _contains(node, ast.Break)]
        has_call = any(map(self._is_origin, ast.walk(loop)))
        return has_call and not all(map(_holds_without_output, exits))

    def _has_value(self, node: ast.AST) -> bool:
        """Return whether an expression uses the value, and has no alternative but a literal."""
        if name := _format_variable(node):
            return any(_is_within(name, other) or _is_within(other, name) for other in self.names)
        children = list(ast.iter_child_nodes(node))
        alternatives = []
        match node:
            case ast.Call(func=ast.Attribute(value=owner)):
                children.append(owner)
            case ast.IfExp():
                alternatives = [node.body, node.orelse]
            case ast.BoolOp(op=ast.Or()) if not _holds_without_output(node.values[0]):
                alternatives = node.values
        if computed := [value for value in alternatives if not _is_literal(value)]:
            return all(map(self._has_value, computed))
        return self._is_origin(node) or any(map(self._has_value, children))

    def _depends_on_value(self, node: ast.expr | ast.stmt) -> bool:
        """Return whether an expression uses the value, or is a literal that the value selects."""
        is_decided = node.lineno <= self.last_decided_line
        return self._has_value(node) or (is_decided and _is_literal(node))

    def _assign(self, node: ast.Assign | ast.AnnAssign | ast.AugAssign | ast.NamedExpr) -> None:
        """Record which variables get the value, or lose it."""
        if node.value is None:
            return
        targets = node.targets if isinstance(node, ast.Assign) else [node.target]
        pairs = [(target, node.value) for target in targets]
        if isinstance(targets[0], ast.Tuple) and isinstance(node.value, ast.Tuple):
            pairs = list(zip(targets[0].elts, node.value.elts, strict=False))
        elif isinstance(node.value, ast.Dict) and (items := _split_dict(targets, node.value)):
            pairs = items
        for target, value in pairs:
            if self._depends_on_value(value):
                self.names.update(_list_variables(target))
            elif not _is_literal(value) and not isinstance(node, ast.AugAssign):
                # One new item does not replace the others of its collection.
                self.names.difference_update(map(_format_variable, _list_targets(target)))

    def _collect(self, call: ast.Call) -> None:
        """Record the collection to which the call adds the value, or what the value selects."""
        method = call.func
        if not isinstance(method, ast.Attribute) or method.attr not in _COLLECTING_METHODS:
            return
        if self._has_value(call) or call.lineno <= self.last_decided_line:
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
        if name == "fail":
            return call.lineno <= self.last_decided_line
        # A further argument is only the message.
        operands = call.args[:1] if name in _UNARY_ASSERTIONS else call.args[:2]
        return name.startswith("assert") and any(map(self._has_value, operands))


def _contains(node: ast.AST, kind: type[ast.AST] | UnionType) -> bool:
    """Return whether the node, or any node within it, is of this kind."""
    return any(isinstance(inner, kind) for inner in ast.walk(node))


def _is_literal(node: ast.AST) -> bool:
    """Return whether an expression uses no names but built-in ones, as `dict()` does."""
    names = [inner.id for inner in ast.walk(node) if isinstance(inner, ast.Name)]
    return all(hasattr(builtins, name) for name in names)


def _holds_without_output(condition: ast.expr) -> bool:
    """Return whether a condition has the form of one that an empty output satisfies."""
    if isinstance(condition, ast.Compare):
        return isinstance(condition.ops[0], ast.NotIn | ast.Eq | ast.Is)
    return isinstance(condition, ast.UnaryOp)


def _format_variable(node: ast.AST) -> str:
    """Return the dotted name of a variable, or of its attribute or constant key, or else ""."""
    match node:
        case ast.Name():
            return node.id
        case ast.Attribute(attr=key) | ast.Subscript(slice=ast.Constant(value=str(key))):
            owner = _format_variable(node.value)
            return owner and f"{owner}.{key}"
    return ""


def _is_within(name: str, owner: str) -> bool:
    """Return whether a dotted name refers to the owner, or to a part of it."""
    return f"{name}.".startswith(f"{owner}.")


def _split_dict(targets: Sequence[ast.expr], display: ast.Dict) -> list[tuple[ast.expr, ast.expr]]:
    """Return the assignment of each item, or none unless all the dictionary's keys are constant."""
    pairs: list[tuple[ast.expr, ast.expr]] = []
    for key, value in zip(display.keys, display.values, strict=True):
        if not isinstance(key, ast.Constant):
            return []
        pairs += ((ast.Subscript(target, key, ast.Store()), value) for target in targets)
    return pairs


def _list_targets(target: ast.expr) -> list[ast.expr]:
    """Return the single targets of an assignment, which may unpack its value."""
    if isinstance(target, ast.Tuple | ast.List):
        return [inner for item in target.elts for inner in _list_targets(item)]
    return [target.value if isinstance(target, ast.Starred) else target]


def _list_variables(target: ast.expr) -> list[str]:
    """Return the variables that an assignment to this target changes."""
    names = []
    for item in _list_targets(target):
        if name := _format_variable(item):
            names.append(name)
        elif isinstance(item, ast.Subscript):
            names += _list_variables(item.value)
    return names
