"""pytest's everyday options work with gates: `--lf`, `--sw`, `-r`, `--durations` and node ids."""

import json
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.session.order import reruns
from rke2_acceptance.session.report_names import name_selection
from rke2_acceptance.session.state import SUITE_ACTIVE
from selftests.passed import pass_all_before
from selftests.project.tree import ROOT
from selftests.session.suite import WETOPI, environment, suite

PING = "tests/phase_b/test_gates.py::test_ping_to_the_vip_loses_nothing"


def run_with_cache(directory, cache, *arguments):
    """Run pytest with these entries in its cache, on a cluster that cannot be reached."""
    values = directory / "cache" / "v" / "cache"
    values.mkdir(parents=True)
    for name, value in cache.items():
        (values / name).write_text(json.dumps(value))
    options = ["-p", "cacheprovider", "-p", "stepwise", "-o", f"cache_dir={directory / 'cache'}"]
    return suite(f"--inventory={WETOPI}", f"--reports={directory}", *options, *arguments)


@pytest.mark.thorough
@pytest.mark.parametrize("failures", [{}, {PING: True}], ids=["none", "in another phase"])
def test_last_failed_without_a_selected_failure_runs_nothing(tmp_path, failures):
    result = run_with_cache(tmp_path, {"lastfailed": failures}, "--lf", "-m", "gate_c")
    assert result.status == 5, result.text
    assert result.text.startswith("Nothing was run, because --lf found no earlier failure")
    assert list(tmp_path.glob("*/*.jsonl")) == []
    assert list(tmp_path.glob("*/*.html")) == []


@pytest.mark.thorough
def test_stepwise_skips_only_the_gates_that_run_before_the_failure(tmp_path):
    state = {"last_failed": PING, "last_test_count": None, "last_cache_date_str": "2026-01-01"}
    result = run_with_cache(tmp_path, {"stepwise": state}, "--sw", "--plan", "--gate=B.1,B.4,E.2")
    assert re.findall(r"(?m)^([BE]\.\d)  ", result.text) == ["B.4", "E.2"], result.text


@pytest.mark.thorough
def test_an_id_that_was_listed_without_an_inventory_stands_for_all_its_nodes():
    listing = suite("--collect-only", "-q", "--gate=C.3")
    (node_id,) = re.findall(r"(?m)^\S+\[each-control-plane\]$", listing.text)
    options = ["--collect-only", "-q", f"--inventory={WETOPI}"]
    selected = suite(*options, node_id)
    assert re.findall(r"::.*\[(.*)\]", selected.text) == ["rke-cp01", "rke-cp02", "rke-cp03"]
    assert suite(*options, "--gate=C.3", f"--deselect={node_id}").status == 5


@pytest.mark.thorough
def test_pytests_summary_stands_between_the_rows_and_the_result(tmp_path):
    pass_all_before(tmp_path, Phase.C)
    result = suite("--lab", f"--reports={tmp_path}", "--gate=C.2,C.3", "-rA", "--durations=1")
    rows, summary = result.screen.split("\n=", 1)
    assert rows.startswith("lab (rehearsal) | phase C, 2 read-only gates"), result.text
    assert re.findall(r"(?m)^  PASS  (\S+)", rows) == ["C.2", "C.3"]
    assert "tests/" not in rows
    assert "note:" not in result.text
    assert "slowest 1 durations" in summary
    assert summary.count("\nPASSED tests/phase_c/") == 4
    assert "2 of 2 read-only gates PASS" in summary.rpartition("=\n")[2]


@pytest.mark.parametrize(
    ("path", "options", "expected"),
    [
        ("tests", {}, "all"),
        (".", {}, "all"),
        ("tests", {"keyword": "etcd or ../vip"}, "etcd-or-..-vip"),
        ("tests", {"markexpr": "gate_c", "keyword": "etcd"}, "gate_c-etcd"),
        ("tests", {"markexpr": "gate_c", "deselect": [PING]}, "gate_c-partial"),
        ("tests", {"lf": True}, "last-failed"),
        ("tests/phase_b/test_gates.py", {}, "phase_b-test_gates"),
        ("../my-checks/", {}, "my-checks"),
        ("test_db.py::test_login[hunter2]", {}, "test_login"),
    ],
)
def test_a_report_is_named_after_its_selection(path, options, expected):
    unset = ("adopt", "gate", "markexpr", "keyword", "deselect", "ignore", "ignore_glob")
    config = SimpleNamespace(
        args=[path],
        option=SimpleNamespace(**dict.fromkeys(unset, "") | options),
        getoption=options.get,
        invocation_params=SimpleNamespace(dir=ROOT),
    )
    assert name_selection(config) == expected


WAITS_FOR_A_CHECK = """
import pytest

def pytest_itemcollected(item):
    item.add_marker(pytest.mark.dependency(depends=["mine"], scope="session"))
"""


@pytest.mark.thorough
def test_a_jump_of_the_lab_and_an_ignored_marker_get_notes(with_plugin, tmp_path):
    result = with_plugin(WAITS_FOR_A_CHECK, "--lab", f"--reports={tmp_path}", "--gate=C.1")
    assert "marker on C.1 has no effect" in result.text
    assert "a gate of your own to the preceding phase, B" in result.text
    assert "moved the lab from phase 0 to phase C" in result.text
    later = suite("--lab", f"--reports={tmp_path}", "--gate=E.2")
    assert "moved the lab from phase C to phase E" in later.text


def test_the_package_runs_as_the_command_beside_a_file_with_the_name_of_a_module(tmp_path):
    (tmp_path / "email.py").write_text("raise SystemExit('it was imported')")
    command = [sys.executable, "-m", "rke2_acceptance", "--version"]
    output = subprocess.check_output(command, cwd=tmp_path, env=environment(), text=True)
    assert output.startswith("rke2-acceptance ")


@pytest.mark.thorough
def test_exitfirst_counts_a_gate_for_each_node_once(tmp_path):
    pass_all_before(tmp_path, Phase.C)
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(
        "name: no ping\nexpect: {B.4: UNKNOWN}\nreplies:\n"
        "- {host: wetopi-ops01, command: ping, rc: 127, stderr: 'ping: not found'}\n"
    )
    options = [f"--reports={tmp_path}", f"--scenario={scenario}"]
    result = suite("--lab", *options, "--gate=B.4,C.3", "-x")
    assert result.status == 1, result.text
    assert "1 gate not reached" in result.text


@pytest.mark.parametrize(
    ("marker", "runs_nothing"),
    [(None, False), ("health_check", False), ("gate", True), ("drill", True)],
)
def test_last_failed_holds_back_only_a_selection_with_a_gate_or_a_drill(marker, runs_nothing):
    def build_item(name):
        markers = {name: SimpleNamespace(args=["B.1"])}
        return SimpleNamespace(id=name, stash={}, fixturenames=(), get_closest_marker=markers.get)

    config = SimpleNamespace(
        getoption={"lf": True}.get,
        stash={SUITE_ACTIVE: True},
        invocation_params=SimpleNamespace(args=["--lf"]),
        pluginmanager=SimpleNamespace(getplugin=lambda _: SimpleNamespace(lastfailed={})),
    )
    items = [build_item(None), build_item(marker)]
    assert reruns._would_repeat_everything(config, items) is runs_nothing
