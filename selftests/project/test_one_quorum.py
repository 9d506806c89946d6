"""Only `count_quorum` computes a majority of etcd. The labs simulate etcd, and count alone."""

import ast
import re

import pytest

from selftests.project.tree import modules, parsed

QUORUM_MODULE = "rke2_acceptance.components.etcd.majority"
LABS = ("rke2_acceptance.lab", "machines")
# This only saves the time of parsing every module.
MAY_HALVE = re.compile(r"[/*] (2|0\.5)\b|(2|0\.5) \*|>> 1")
# A majority cannot be computed without halving or doubling. These operands are not etcd's votes.
OTHER_OPERANDS = {
    *("seconds", "result.seconds", "duration", "timeout", "self.keepalive_timeout"),
    *("time.monotonic() - started", "min(interval, DAY)"),
    *("run.cluster.limits.authorization_window", "backoff", "_EXIT_SECONDS"),
    *("size", "size.lines", "_COLUMNS", "get_terminal_width()", "MAX_EVIDENCE_LENGTH"),
    *("_MAX_COMMAND_LENGTH", "-_MAX_COMMAND_LENGTH", "len(stdout_parts)", "len(stderr_parts)"),
    *("counts[location]", "node_count", "smallest", "len(paths)", "-share", "free_lines + 1"),
    "lines[end].at - lines[begin].at",
}


def list_halved_operands(tree):
    """Return the source of each expression that is halved, or doubled within a comparison."""
    comparisons = (node for node in ast.walk(tree) if isinstance(node, ast.Compare))
    compared = {part for comparison in comparisons for part in ast.walk(comparison)}
    operands = []
    for node in ast.walk(tree):
        if not isinstance(node, ast.BinOp):
            continue
        left = getattr(node.left, "value", None)
        right = getattr(node.right, "value", None)
        factors = (0.5, 2) if node in compared else (0.5,)
        is_division = isinstance(node.op, ast.Div | ast.FloorDiv) and right == 2
        is_shift = isinstance(node.op, ast.RShift) and right == 1
        is_product = isinstance(node.op, ast.Mult)
        if is_division or is_shift or (is_product and right in factors):
            operands.append(ast.unparse(node.left))
        elif is_product and left in factors:
            operands.append(ast.unparse(node.right))
    return operands


def test_no_other_module_computes_a_majority():
    found = {
        (module, operand)
        for module, path in modules().items()
        if module != QUORUM_MODULE and not module.startswith(LABS)
        if MAY_HALVE.search(path.read_text("utf-8"))
        for operand in list_halved_operands(parsed(path))
    }
    unexpected = {(module, operand) for module, operand in found if operand not in OTHER_OPERANDS}
    assert not unexpected, "call count_quorum, or extend OTHER_OPERANDS if this is not about etcd"


@pytest.mark.parametrize(
    "module",
    [
        "operations.disruption.control_plane",
        "operations.roll_checks.skips",
        "components.etcd.spare_quorum",
        "operations.diagnosis.survey",
        "operations.restore.overwrite",
    ],
)
def test_whatever_lets_a_server_stop_calls_count_quorum(module):
    tree = parsed(modules()[f"rke2_acceptance.{module}"])
    calls = (node for node in ast.walk(tree) if isinstance(node, ast.Call))
    assert "count_quorum" in {ast.unparse(call.func) for call in calls}


@pytest.mark.parametrize(
    "source",
    [
        "needed = voters // 2 + 1",
        "needed = math.floor(voters / 2) + 1",
        "needed = (voters >> 1) + 1",
        "2 * voters > total",
        "total < voters * 2",
        "votes > 0.5 * voters",
    ],
)
def test_each_way_to_write_a_majority_is_found(source):
    assert list_halved_operands(ast.parse(source)) == ["voters"]
