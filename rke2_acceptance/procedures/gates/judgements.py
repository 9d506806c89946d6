"""Reads from a test's syntax tree whether it judges anything, and which results it drops."""

import ast
import re
from collections.abc import Collection, Iterable, Iterator
from typing import Final

from rke2_acceptance.procedures.gates.code import Function

_ASSERTING_FUNCTION: Final = re.compile(
    r"assert\w*|require(_\w+)?|wait_\w+|check_(output|call|returncode|softly)|raises"
    r"|raise_for_status|run_expect|run_drill|find_command|take_snapshot|verify_(quorum|snapshot_\w+)"
)
"""The functions of libraries and of the suite that raise unless a condition is met."""
_PREPARING_FUNCTION: Final = re.compile(
    r"require_(ceph\w*|gateway|setting|known|ipv4_address|carrier|routing_enabled"
    r"|servers_registered|encryption_checked_first)"
    r"|wait_(policy|until_scheduled|for_(encryption_status|dropped_flows|\w+_probes))"
)
"""Those of them that only get a value or check a precondition, and so do not judge a claim."""
_REPORTING_FUNCTION: Final = re.compile(r"check_\w+|run_health_check")


def is_asserting(name: str) -> bool:
    """Return whether a library's function of this name judges something."""
    return bool(_ASSERTING_FUNCTION.fullmatch(name)) and not _PREPARING_FUNCTION.fullmatch(name)


def has_check(function: Function, definitions: Collection[ast.AST]) -> bool:
    """Return whether a function can reach a check, also in a definition that it calls or takes."""
    nodes = (node for root in definitions for node in ast.walk(root))
    helpers = [node for node in nodes if isinstance(node, Function)]
    reached = [function]
    for current in reached:
        names = {argument.arg for argument in ast.walk(current.args) if type(argument) is ast.arg}
        for node in _walk_reachable(current.body):
            if isinstance(node, ast.Assert | ast.Raise):
                return True
            name = _get_called_name(node)
            is_own = any(helper.name == name for helper in helpers)
            if not is_own and (is_asserting(name) or name in {"fail", "wait"}):
                return True
            names.add(name)
        reached += [helper for helper in helpers if helper.name in names and helper not in reached]
    return False


def _walk_reachable(nodes: Iterable[object]) -> Iterator[ast.AST]:
    """Yield the nodes, except inner functions, and what follows `return` or `if False`."""
    for node in nodes:
        if isinstance(node, ast.If) and isinstance(node.test, ast.Constant):
            yield from _walk_reachable(node.body if node.test.value else node.orelse)
        elif isinstance(node, ast.AST) and not isinstance(node, Function):
            yield node
            for _, value in ast.iter_fields(node):
                yield from _walk_reachable(value if isinstance(value, list) else [value])
        if isinstance(node, ast.Return):
            return


def _get_called_name(node: ast.AST) -> str:
    """Return the last name of the function that a node calls, or an empty string."""
    match node:
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            return name
    return ""


def find_always_true_assertion(
    definition: ast.AST, functions: Collection[str]
) -> ast.Assert | None:
    """Return the first `assert` of a container, a constant or a function, which cannot fail."""
    for node in ast.walk(definition):
        match node:
            case ast.Assert(test=ast.GeneratorExp()):
                return node
            case ast.Assert(test=ast.Tuple(elements) | ast.List(elements)):
                if not all(isinstance(element, ast.Starred) for element in elements):
                    return node
            case ast.Assert(test=ast.ListComp(element, loops)):
                if _is_condition(element) and not any(loop.ifs for loop in loops):
                    return node
            case ast.Assert(ast.Constant(value) | ast.BoolOp(ast.Or(), [*_, ast.Constant(value)])):
                # Nobody writes `assert True` by mistake.
                if value and value is not True:
                    return node
            case ast.Assert(ast.Name(name)) if name in functions:
                return node
    return None


def list_idle_statements(definition: ast.AST) -> Iterator[tuple[ast.Expr, str]]:
    """Yield each statement that looks like a check but has no effect, with its repair."""
    nodes = list(ast.walk(definition))
    # There, a value is only evaluated for its exception.
    blocks = (
        node.body
        for node in nodes
        if (isinstance(node, ast.With) and "raises" in ast.unparse(node.items[0]))
        or (isinstance(node, ast.Try) and node.handlers and len(node.body) == 1)
    )
    expected_to_raise = {statement for block in blocks for statement in block}
    for node in nodes:
        if not isinstance(node, ast.Expr) or node in expected_to_raise:
            continue
        match node.value:
            case ast.Tuple([value, *_]) | value if _is_condition(value):
                yield node, "put `assert` before it"
            case ast.Name(name) | ast.Attribute(attr=name):
                if is_asserting(name) or _REPORTING_FUNCTION.fullmatch(name):
                    yield node, "call the function"
            case ast.Call(ast.Name(name)) if name.endswith("Error"):
                yield node, "put `raise` before it"
            case ast.Call(ast.Attribute(attr="require" | "require_unless_accepted"), [], []):
                yield node, "pass it the functions that check the claim"


def list_misused_reports(definition: ast.AST) -> Iterator[tuple[ast.stmt, str]]:
    """Yield each statement that drops or asserts the result of a `check_…` function.

    Findings are true if something is wrong, so `assert` inverts their check. Each statement comes
    with the first name in the call, which tells whose function it is.
    """
    nodes = list(ast.walk(definition))
    read = {node.id for node in nodes if isinstance(node, ast.Name) and type(node.ctx) is ast.Load}
    asserted = {
        node.test.id: node
        for node in nodes
        if isinstance(node, ast.Assert) and isinstance(node.test, ast.Name)
    }
    overwritten = {statement for node in nodes for statement in _list_overwritten(node)}
    for node in nodes:
        match node:
            case ast.Expr(ast.Call() as call) | ast.Assert(ast.Call() as call):
                statement: ast.stmt = node
            case ast.Assign([ast.Name(name)], ast.Call() as call) if node is not definition:
                if name in read and name not in asserted and node not in overwritten:
                    continue
                statement = asserted.get(name, node)
            case _:
                continue
        if _REPORTING_FUNCTION.fullmatch(_get_called_name(call)):
            yield statement, ast.unparse(call.func).partition(".")[0]


def _list_overwritten(node: ast.AST) -> Iterator[ast.stmt]:
    """Yield the assignments in a node's body that are replaced before anything can read them."""
    body = node.body if isinstance(node, Function | ast.For | ast.If | ast.With) else []
    # A loop's next pass runs the same statements again.
    ahead = body * 2 if isinstance(node, ast.For) else body
    for index, statement in enumerate(body, start=1):
        match statement:
            case ast.Assign([ast.Name(name)]) if _is_replaced(name, ahead[index:]):
                yield statement


def _is_replaced(name: str, statements: Iterable[ast.stmt]) -> bool:
    """Return whether the statements assign to a name before they read it or leave their block."""
    for statement in statements:
        for node in ast.walk(statement):
            is_read = isinstance(node, ast.Name) and node.id == name and type(node.ctx) is ast.Load
            if is_read or isinstance(node, ast.Break | ast.Continue):
                return False
        match statement:
            case ast.Assign([ast.Name(target)]) if target == name:
                return True
    return False


def list_reporting_functions(definitions: Collection[ast.AST]) -> Iterator[str]:
    """Yield the names of the functions that return or yield something, and have no check."""
    for definition in definitions:
        nodes = ast.walk(definition)
        has_result = any(isinstance(node, ast.Return | ast.Yield) and node.value for node in nodes)
        if (
            isinstance(definition, Function)
            and has_result
            and not has_check(definition, definitions)
        ):
            yield definition.name


def _is_condition(node: ast.expr) -> bool:
    """Return whether an expression is true or false, and has no other effect."""
    match node:
        case ast.Attribute(attr=name):
            return name in {"exists", "succeeded", "failed"} or name.startswith("is_")
        case ast.Call(ast.Attribute(attr=name)):
            return name in {"contains", "exists", "startswith", "endswith"}
        case ast.Call(ast.Name("all" | "any"), [ast.GeneratorExp(value) | ast.ListComp(value)]):
            return _is_condition(value)
        case ast.BoolOp(values=[*_, value]):
            return _is_condition(value)
    return isinstance(node, ast.Compare) or isinstance(getattr(node, "op", None), ast.Not)
