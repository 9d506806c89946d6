"""Rewords pytest's `assert 384 == 256` as the value that was observed and the one expected."""

import ast
import re
from copy import deepcopy
from types import FrameType
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.messages.text import shorten
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.session.checks.assertion_tracing import find_assertion

_MAX_VALUE_LENGTH: Final = 150
# Each operator, and what it expects of its left operand and of its right one.
_OPERATORS: Final[dict[type[ast.cmpop], tuple[str, str, str]]] = {
    ast.Eq: ("==", "", ""),
    ast.NotEq: ("!=", "anything but ", "anything but "),
    ast.Is: ("is", "", ""),
    ast.IsNot: ("is not", "anything but ", "anything but "),
    ast.Lt: ("<", "less than ", "more than "),
    ast.LtE: ("<=", "at most ", "at least "),
    ast.Gt: (">", "more than ", "less than "),
    ast.GtE: (">=", "at least ", "at most "),
    ast.In: ("in", "it to be in ", "it to contain "),
    ast.NotIn: ("not in", "it not to be in ", "it not to contain "),
}
# An operator inside a quoted string does not end the left operand.
_LEFT_OPERAND: Final = r"""(?:'(?:\\.|[^'\\])*+'|"(?:\\.|[^"\\])*+"|[^'"])+?"""


def describe_comparison(
    lines: list[str], frame: FrameType, line_number: int, *, shows_source: bool
) -> Finding | None:
    """Return the finding for a failed `assert` with one comparison, or None for any other.

    The values are taken from the `lines` of pytest's message, which are already redacted.
    """
    assertion = find_assertion(frame, line_number)
    test = assertion.test if assertion else None
    if not isinstance(test, ast.Compare) or len(test.ops) > 1:
        return None
    operator, relation, reversed_relation = _OPERATORS[type(test.ops[0])]
    pattern = re.compile(rf"assert ({_LEFT_OPERAND}) {operator} (.+)")
    match = next(filter(None, map(pattern.fullmatch, lines)), None)
    if match is None:
        return None
    subject = test.left
    observed, expected = (shorten(value, _MAX_VALUE_LENGTH) for value in match.groups())
    if isinstance(subject, ast.Constant) or (
        isinstance(subject, ast.Name) and subject.id.isupper()
    ):
        subject = test.comparators[0]
        relation = reversed_relation
        observed, expected = expected, observed
    name = _format_without_literals(subject) if shows_source else "the value"
    return Finding(
        f"{name} is {observed}",
        expected=f"expected {relation}{expected}",
        details=_name_objects(subject, frame),
    )


def format_condition(frame: FrameType, line_number: int) -> str:
    """Return an `assert`'s condition without literals, or an empty string for another statement."""
    assertion = find_assertion(frame, line_number)
    return _format_without_literals(assertion.test) if assertion else ""


class _LiteralRemover(ast.NodeTransformer):
    """Replaces the literals in an expression, which may be secret, except the names of fields."""

    def visit_Constant(self, node: ast.Constant) -> ast.expr:
        """Return an ellipsis in place of a text or of a number that is long enough for a PIN."""
        is_harmless = not isinstance(node.value, str | bytes) and len(str(node.value)) < 6
        return node if is_harmless else ast.Constant(...)

    def visit_JoinedStr(self, _node: ast.JoinedStr) -> ast.expr:
        """Return an ellipsis in place of an f-string."""
        return ast.Constant(...)

    def visit_TemplateStr(self, _node: ast.TemplateStr) -> ast.expr:
        """Return an ellipsis in place of a t-string."""
        return ast.Constant(...)

    def visit_Subscript(self, node: ast.Subscript) -> ast.expr:
        """Keep a key that is a single word, as in `volume['state']`."""
        node.value = self.visit(node.value)
        key = node.slice.value if isinstance(node.slice, ast.Constant) else None
        if not (isinstance(key, str) and key.replace("_", "").isalpha()):
            node.slice = self.visit(node.slice)
        return node


def _format_without_literals(expression: ast.expr) -> str:
    """Return an expression as it may be stored in a file."""
    text = ast.unparse(_LiteralRemover().visit(deepcopy(expression)))
    return shorten(redact(text), _MAX_VALUE_LENGTH)


def _name_objects(expression: ast.expr, frame: FrameType) -> list[str]:
    """Return which Kubernetes object each variable of the expression held, as in a loop."""
    sentences = []
    for variable in sorted(
        {node.id for node in ast.walk(expression) if isinstance(node, ast.Name)}
    ):
        item = frame.f_locals.get(variable)
        name = None
        if type(item).__module__.startswith("kubernetes."):
            name = getattr(getattr(item, "metadata", None), "name", None)
        elif isinstance(item, dict) and isinstance(item.get("metadata"), dict):
            name = item["metadata"].get("name")
        if isinstance(name, str):
            sentences.append(f"{variable} is {shorten(name, _MAX_VALUE_LENGTH)}")
    return sentences
