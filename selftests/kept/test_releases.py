"""The tests, the manual's examples and the Python names of each earlier release still work.

Each `release-*.tar.xz` holds `api.txt`, which lists the names, the calls and the attributes of
results that the release offered. Those of 0.1 and 0.2 also hold its `tests/` and its examples.
`imports-0.4.txt` lists the other names that the `tests/` of 0.4 imported. Later releases promise
only `rke2_acceptance.api` and the fixtures, and that the paths in `modules-0.6.txt.xz` import.
"""

import inspect
import lzma
import runpy
import shutil
from importlib import import_module
from operator import attrgetter
from pathlib import Path

import pytest

from rke2_acceptance.procedures.gates import GATES, Phase
from selftests.kept.archives import HERE, extract
from selftests.passed import pass_all_before, pass_also
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite, verdicts

RELEASES_WITH_TESTS = ("0.1", "0.2")
# 0.3.dev is the first development version with the module `api`, scheduled health runs and rolls.
RELEASES = (*RELEASES_WITH_TESTS, "0.3.dev")
OPERATOR = ("--authorize=Ana", "--operator=Ana")
GREEN = {"PASS", "ATTESTED", "DEFERRED"}


def checkout_of(release, directory):
    """Extract the release's files beside today's pytest configuration."""
    extract(f"release-{release}.tar.xz", directory)
    for name in ("conftest.py", "pyproject.toml"):
        shutil.copy(ROOT / name, directory)
    return directory


def run_green(checkout, *arguments):
    result = suite("--lab", f"--reports={checkout}/reports", *arguments, cwd=checkout)
    assert result.status == 0, result.text
    return result


@pytest.mark.thorough
@pytest.mark.parametrize("release", RELEASES)
def test_names_and_calls(release, tmp_path):
    for line in (checkout_of(release, tmp_path) / "api.txt").read_text().splitlines():
        kind, *words = line.split()
        if kind == "value":
            continue
        module, name, *rest = words
        namespace = {}
        exec(f"from {module} import {name.partition('.')[0]}", namespace)
        target = attrgetter(name)(import_module(module))
        if kind == "attribute":
            declared = (inspect.get_annotations(base) for base in target.__mro__)
            assert hasattr(target, rest[0]) or any(rest[0] in names for names in declared), line
        elif kind == "call":
            keywords = dict.fromkeys(rest[1].split(",")) if rest[1] != "-" else {}
            inspect.signature(target).bind(*[None] * int(rest[0]), **keywords)


@pytest.mark.thorough
def test_the_imports_of_the_tests_of_0_4():
    for line in (HERE / "imports-0.4.txt").read_text().splitlines():
        module, name = line.split()
        exec(f"from {module} import {name}", {})


@pytest.mark.thorough
def test_the_module_paths_of_0_6():
    names = lzma.decompress((HERE / "modules-0.6.txt.xz").read_bytes()).decode().split()
    assert "rke2_acceptance.roll_checks.startup.tokens" in names
    for name in names:
        import_module(name)


@pytest.mark.thorough
def test_attributes_of_results(tmp_path):
    for release in RELEASES:
        extract(f"release-{release}.tar.xz", tmp_path / release)
    shutil.copy(HERE / "read_results.py", tmp_path / "test_results.py")
    shutil.copy(HERE / "values_of_0_1.py", tmp_path / "test_values.py")
    run_green(tmp_path, "test_results.py", "test_values.py")


@pytest.mark.thorough
@pytest.mark.parametrize("release", RELEASES_WITH_TESTS)
def test_every_gate_except_drills(release, tmp_path):
    """The rehearsal runs the drills. Their old tests are imported here, but not run."""
    checkout = checkout_of(release, tmp_path)
    reports = checkout / "reports"
    # F6 needs its restore, and the other gates of W need its drills.
    gates = [gate for gate in GATES if not gate.drill and gate.phase not in {Phase.F6, Phase.W}]
    # A release has no test for a gate that was added later.
    source = "".join(path.read_text() for path in (checkout / "tests").rglob("test_*.py"))
    gates = [gate for gate in gates if f'"{gate.id}"' in source]
    early = [gate.id for gate in gates if gate.phase.position < Phase.F6.position]
    late = [gate.id for gate in gates if Phase.F6.position < gate.phase.position < Phase.F.position]
    last = [gate.id for gate in gates if gate.phase.position >= Phase.F.position]
    others = [gate.id for gate in GATES if gate not in gates]

    run_green(checkout, f"--gate={','.join(early)}", "--attest=0.3=reviewed", *OPERATOR)
    pass_also(reports, *others)
    run_green(checkout, f"--gate={','.join(late)},F0.plan", *OPERATOR)
    plan = [line for line in log_lines(reports) if line.get("gate") == "F0.plan"][-1]
    run_green(
        checkout,
        f"--gate={','.join(last)}",
        f"--attest=F0.apply=applied the plan {plan['facts']['plan']['sha256']}",
        "--attest=F1.a=192.168.96.31 is free and allocated to wetopi-natgw01",
        "--attest=F1.b=the Ceph team owns the return route to 10.72.0.0/23",
        "--attest=F2.pre=clusterID 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64, pool kubernetes",
        *OPERATOR,
    )
    final_verdicts = verdicts(reports)
    assert {key.partition("[")[0] for key in final_verdicts} >= {gate.id for gate in gates}
    assert set(final_verdicts.values()) <= GREEN


@pytest.mark.thorough
def test_health_checks_of_0_2(tmp_path):
    run_green(checkout_of("0.2", tmp_path), "-m", "health")
    checks = [line for line in log_lines(tmp_path / "reports") if line["kind"] == "check"]
    assert [line["verdict"] for line in checks] == ["PASS"] * 27


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("release", "files"),
    [
        ("0.1", ["test_old_observation.py"]),
        ("0.2", ["test_gate.py"]),
        ("0.2", ["test_cluster.py", "test_fixtures.py"]),
    ],
)
def test_gates_and_checks_of_the_manual(release, files, tmp_path):
    run_green(checkout_of(release, tmp_path), *(f"examples/{file}" for file in files))


@pytest.mark.thorough
def test_drill_of_the_manual_of_0_1(tmp_path):
    checkout = checkout_of("0.1", tmp_path)
    pass_all_before(checkout / "reports", Phase.F6)
    run_green(checkout, "examples/test_old_drill.py", "--gate=C.5", *OPERATOR)
    assert verdicts(checkout / "reports")["C.5"] == "PASS"


def test_gate_row_of_the_manual_of_0_1(tmp_path):
    example = runpy.run_path(str(checkout_of("0.1", tmp_path) / "examples/old_gate_row.py"))
    row = example["Gate"]("0.10", Phase.ZERO, "title", "section", "stop", ("checkouts.docs",))
    assert (row.asks, row.short_title) == (("checkouts.docs",), "")
    assert isinstance(GATES[0], example["Gate"])


@pytest.mark.thorough
def test_log_of_0_2_is_readable(tmp_path, capsys):
    from rke2_acceptance.records.report.command import main  # noqa: PLC0415

    def output_of(command):
        assert main([command, f"--reports={tmp_path}"]) == 0
        return capsys.readouterr().out

    extract("log-0.2.tar.xz", tmp_path)
    head = "166 d767b200ef9a6a3a64cee2105d59a0d8eed711730ea44ba49acb0a6a8ad3e78c"
    assert f"OK: 166 lines, the last is {head}; 0 anchors agree" in output_of("verify")
    assert "done  phase B, C\n" in output_of("status")
    assert "unmet F6-2: outage not proved" in output_of("status")
    done = output_of("dod")
    assert "1 of 16 rows met" in done
    assert "87 open" in done
    assert output_of("show").count("run 2026") >= 6
    assert Path(output_of("render").strip()).is_file()
