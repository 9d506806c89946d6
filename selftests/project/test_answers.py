"""The gate table's attestation and deferral flags match the fixtures that the tests use."""

import ast

from rke2_acceptance.procedures.gates import GATES
from selftests.project.tree import ROOT, parsed


def gates_with(fixture):
    """Return the ids of the gates whose test uses the fixture, directly or through another."""
    fixtures = {fixture} | {
        function.name
        for function in _list_functions("fixtures", "*.py")
        if fixture in _get_parameter_names(function)
    }
    return {
        _get_gate_id(test)
        for test in _list_functions("tests", "test_*.py")
        if _get_parameter_names(test) & fixtures
    }


def _list_functions(folder, names):
    paths = sorted((ROOT / folder).rglob(names))
    nodes = [node for path in paths for node in parsed(path).body]
    return [node for node in nodes if isinstance(node, ast.FunctionDef)]


def _get_parameter_names(function):
    return {argument.arg for argument in (*function.args.args, *function.args.kwonlyargs)}


def _get_gate_id(test):
    (gate,) = (
        str(decorator.args[0].value)
        for decorator in test.decorator_list
        if isinstance(decorator, ast.Call) and ast.unparse(decorator.func) == "gate"
    )
    return gate


def test_only_attestable_gates_read_an_attestation():
    attestable = {gate.id for gate in GATES if gate.attested or gate.attestable}
    by_authorizing = {gate.id for gate in GATES if gate.attested and gate.needs_authorization}
    assert gates_with("statement") == attestable - by_authorizing


def test_only_gates_with_a_cleanup_stop_use_the_cleanup_fixture():
    assert gates_with("cleanup") == {gate.id for gate in GATES if gate.has_cleanup_stop}


def test_gates_that_can_be_deferred_are_those_that_the_runbook_defers():
    assert gates_with("defer") == {gate.id for gate in GATES if gate.deferrable}
