"""The engine works for any procedure, so it names no phase and no gate of the runbook."""

import ast
import re

import pytest

from rke2_acceptance.procedures.gates import GATES, Phase
from selftests.project.tree import ROOT, imports, parsed

ENGINE = ("procedures/model", "records/applylog", "records/report", "drills", "session")
# The sandbox serves the runbook's gates, and is not part of the engine.
SANDBOX_DIR = ROOT / "rke2_acceptance" / "drills" / "sandbox"
GATE_ID = "|".join(re.escape(gate.id) for gate in GATES)
PHASE = "|".join(phase.value for phase in Phase)
MARKER = "|".join(phase.marker for phase in Phase)
RUNBOOK_NAME = re.compile(rf"(?<![\w.:-])({GATE_ID}|[Pp]hases? ({PHASE})|{MARKER})(?![\w-]|\.\w)")
EXAMPLE = re.compile(r"(such as|for example)\b.*", re.DOTALL)


def find_runbook_names(tree):
    """Return the uses of `Phase`, and the texts that name a gate or a phase.

    Docstrings and the examples in help texts may do so, because they decide nothing.
    """
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    found = []
    for node in ast.walk(tree):
        if "Phase" in {getattr(node, field, None) for field in ("id", "attr", "name")}:
            found.append(f"line {node.lineno}: Phase")
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            match = RUNBOOK_NAME.search(EXAMPLE.sub("", node.value))
            if match and node not in docstrings:
                found.append(f"line {node.lineno}: {match[0]}")
    return found


@pytest.mark.thorough
@pytest.mark.parametrize("package", ENGINE)
def test_the_engine_names_no_phase_and_no_gate(package):
    directory, found = ROOT / "rke2_acceptance" / package, {}
    for path in set(directory.rglob("*.py")) - set(SANDBOX_DIR.glob("*.py")):
        found[path] = find_runbook_names(parsed(path))
        found[path] += [
            name for name in imports(path) if "rke2_acceptance.procedures.runbook" in name
        ]
    for path in directory.rglob("*.html"):
        found[path] = RUNBOOK_NAME.findall(path.read_text())
    assert found
    assert {path: names for path, names in found.items() if names} == {}, (
        "ask the procedure instead: see rke2_acceptance/procedures/model/rules.py"
    )


@pytest.mark.parametrize(
    "source",
    [
        'gate.id == "F6-3"',
        "gate.phase is gates.Phase.ZERO",
        "from rke2_acceptance.procedures.gates import Phase",
        'print(f"{name}: re-run from phase B.")',
        'options = ["-m", "gate_b"]',
    ],
)
def test_each_way_of_naming_the_runbook_is_found(source):
    assert find_runbook_names(ast.parse(source))
