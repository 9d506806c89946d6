"""No careless edit of any kind of gate exits 0, and no harmless edit stops one."""

import ast
import inspect
import re
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path

import pytest

from rke2_acceptance.procedures.gates import GATES, Phase, code
from rke2_acceptance.procedures.gates.judgements import has_check
from rke2_acceptance.procedures.gates.source_file import TESTS_DIR
from rke2_acceptance.session.own_gates.inspection import list_mistakes
from selftests.passed import pass_all_before
from selftests.session.suite import log_lines, verdicts

OWN_PHASE = """
    from rke2_acceptance.api import gate, phase

    phase("edge", "The edge")


    @gate("edge.1")
    def test_nodes(cluster):
        assert cluster.nodes


    @gate("edge.2")
    def test_servers(cluster):
        assert cluster.control_planes
"""


@dataclass(frozen=True)
class Target:
    """A test that passes on the lab, the command that runs it, and a fixture that it takes."""

    file: str
    test: str
    command: tuple[str, ...]
    fixture: str


TARGETS = {
    "built-in gate": Target(
        "tests/phase_c/test_gates.py",
        "test_the_taints_of_each_control_plane_are_recorded",
        ("-m", "gate_0 or gate_c", "--gate=0.1,C.7"),
        "nodes",
    ),
    "own gate": Target("tests/edge/test_gates.py", "test_nodes", ("-m", "gate_edge"), "cluster"),
    "health check": Target(
        "tests/health/test_health.py", "test_etcd_size", ("health", "--check=H7,H12"), "health"
    ),
    "gate of a roll": Target(
        "tests/roll/test_maintenance.py",
        "test_node_states",
        ("maintenance", "before", "restart", "rke-platform01"),
        "roll",
    ),
}


def find_test(text, target):
    return next(node for node in ast.parse(text).body if getattr(node, "name", "") == target.test)


def change_body(*statements, keep=True):
    """Return an edit that puts statements below the test's body, or in its place."""

    def edit(text, target):
        test, lines = find_test(text, target), text.splitlines()
        start = test.end_lineno if keep else test.body[0].lineno - 1
        lines[start : test.end_lineno] = [f"    {statement}" for statement in statements]
        return "\n".join(lines)

    return edit


def delete_test(text, target):
    test, lines = find_test(text, target), text.splitlines()
    del lines[test.decorator_list[0].lineno - 1 : test.end_lineno]
    return "\n".join(lines)


def copy_name(text, target):
    copy = f"import pytest\n\n@pytest.mark.health\ndef {target.test}(cluster): assert cluster.nodes"
    return f"{text}\n{copy}"


MISTAKES = {
    "a test without a decorator": (
        lambda text, _: f"{text}\ndef test_offsite(cluster): assert not cluster.nodes",
        "would run without it|would run without this test",
    ),
    "an emptied file": (lambda *_: "", "collect|has no test|Unknown marker"),
    "a skipped file": (
        lambda text, _: f"{text}\nimport pytest\npytest.importorskip('no_such_module')",
        "did not collect|cannot be imported",
    ),
    "a copied name": (copy_name, "collect|is no gate"),
    "a deleted test": (delete_test, "has no test|did not collect"),
    "dropped findings": (
        change_body("from rke2_acceptance.api import check_all", "check_all()"),
        "nothing judges the result",
    ),
    "unread findings": (
        change_body("from rke2_acceptance.api import check_all", "unread = check_all()"),
        "nothing judges the result",
    ),
    "a forgotten assert": (change_body("len('ab') == 3"), "nothing judges the result"),
    "an emptied body": (change_body("pass", keep=False), "has no body"),
    "a body that only reads": (change_body("len('ab')", keep=False), "reached no assertion"),
    "a return before the check": (
        change_body("len('ab')", "return", "assert len('ab') == 3", keep=False),
        "reached no assertion",
    ),
    "another fixture": (
        lambda text, target: (
            f"{text}\nimport pytest\n\n@pytest.fixture\ndef {target.fixture}(): return object()"
        ),
        "in place of the suite's",
    ),
}
# The owner may delete a gate of their own, which is a deviation, and give it any fixture.
ALLOWED = {("own gate", "a deleted test"), ("own gate", "another fixture")}


def list_cases():
    """Yield each pair. CI has each mistake once, in the kinds of test by turns."""
    for row, mistake in enumerate(MISTAKES):
        for column, kind in enumerate(TARGETS):
            marks = () if row % len(TARGETS) == column else pytest.mark.extended
            if (kind, mistake) not in ALLOWED:
                yield pytest.param(kind, mistake, marks=marks)


def prepare(checkout, kind):
    target = TARGETS[kind]
    if kind == "own gate":
        checkout.append(target.file, OWN_PHASE)
    if kind == "built-in gate":
        pass_all_before(checkout.reports, Phase.F6)
    return target, checkout.path / target.file


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "mistake"), list(list_cases()))
def test_a_mistake_does_not_exit_0(checkout, kind, mistake):
    target, path = prepare(checkout, kind)
    edit, message = MISTAKES[mistake]
    path.write_text(edit(path.read_text(), target))
    is_verdict = re.match("nothing judges|has no body|reached no", message)
    assert re.search(message, checkout.command(*target.command, status=1 if is_verdict else 4))


@pytest.mark.thorough
@pytest.mark.extended
@pytest.mark.parametrize("kind", TARGETS)
def test_a_check_that_was_passed_over_passes_with_a_note(checkout, kind):
    target, path = prepare(checkout, kind)
    edit = change_body("if len('ab') == 3:", "    assert not 'ab'", keep=False)
    path.write_text(edit(path.read_text(), target))
    checkout.command(*target.command)
    assert "the test reached no assertion" in str(log_lines(checkout.reports))


def list_released_tests():
    for path in sorted(TESTS_DIR.rglob("test_*.py")):
        module = import_module(f"tests.{path.parent.name}.{path.stem}")
        yield from (test for name, test in vars(module).items() if name.startswith("test_"))


def test_every_released_test_obeys_the_rules_for_an_edited_one():
    # A drill must have caused its fault instead, and a sign-off needs its statement.
    exempt = {gate.id for gate in GATES if gate.drill or gate.attested}
    index, helpers = (
        code.SourceIndex(),
        tuple(set(TESTS_DIR.glob("*.py")) - {TESTS_DIR / "retries.py"}),
    )
    tests = list(map(inspect.unwrap, list_released_tests()))
    assert len(tests) > len(GATES)
    for test, decorated in zip(tests, list_released_tests(), strict=True):
        path = Path(test.__code__.co_filename)
        function = index.get_functions(path)[test.__code__.co_firstlineno]
        assert not list(list_mistakes(index, function, path, helpers))
        is_judged = has_check(function, index.find_used(function, path, helpers))
        assert is_judged or vars(decorated).get("rke2_gate") in exempt, test


def edit_every_test(checkout):
    for path in (checkout.path / "tests").rglob("test_*.py"):
        lines = path.read_text().splitlines()
        for node in reversed(ast.parse("\n".join(lines)).body):
            if getattr(node, "name", "").startswith("test_"):
                lines.insert(node.end_lineno, "    len('harmless')")
        path.write_text("\n".join(lines))


AUTHORIZE = ("--authorize=Ada", "--operator=Ada")


@pytest.mark.thorough
@pytest.mark.extended
@pytest.mark.parametrize("phase", Phase)
def test_every_gate_of_the_runbook_passes_after_a_harmless_edit(checkout, phase):
    edit_every_test(checkout)
    pass_all_before(checkout.reports, phase)
    statements = ["0.3=seen"] if phase is Phase.ZERO else []
    if phase is Phase.F:
        digest = re.search(r"[0-9a-f]{64}", checkout.command("--gate=F0.plan"))[0]
        statements = [
            f"F0.apply=applied {digest}",
            "F1.a=192.168.96.31 is allocated",
            "F1.b=the Ceph team",
            "F2.pre=fsid 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64, pool kubernetes",
        ]
    checkout.command("-m", phase.marker, *AUTHORIZE, *(f"--attest={text}" for text in statements))
    ran = {key.partition("[")[0] for key in verdicts(checkout.reports)}
    assert ran >= {gate.id for gate in GATES if gate.phase is phase}
    assert "has passed with an edited test" in str(log_lines(checkout.reports))


@pytest.mark.thorough
@pytest.mark.extended
@pytest.mark.parametrize(
    "commands",
    [
        ["health"],
        ["network"],
        ["upgrade before --to=v1.36.4+rke2r1", "upgrade watch"],
        [
            "maintenance before restart rke-platform01",
            "maintenance next rke-platform01",
            "maintenance node rke-platform01",
            "maintenance after",
        ],
        ["restore status"],
    ],
    ids=lambda commands: commands[0].split()[0],
)
def test_every_command_passes_after_a_harmless_edit(checkout, commands):
    edit_every_test(checkout)
    for command in commands:
        checkout.command(*command.split())
    assert "its test is new or edited" in str(log_lines(checkout.reports))
