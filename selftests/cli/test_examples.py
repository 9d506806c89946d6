"""`examples` lists and prints the shipped files, and the lab's options accept their names."""

from pathlib import Path

import pytest

from rke2_acceptance.cli.examples import main
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.common.workstation.examples import (
    TEMPLATES,
    find_lab_inventory,
    find_scenario,
    list_inventories,
    list_scenarios,
)
from rke2_acceptance.lab.child_process import LabProcess, LabProcessError
from selftests.project.tree import ROOT

EDGE = ROOT / "inventories/examples/edge.yaml"
DOWNGRADE = ROOT / "rke2_acceptance/lab/scenarios/rolls/downgrade.yaml"


@pytest.fixture(autouse=True)
def _empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_every_example_of_the_manual_has_a_name():
    assert set(TEMPLATES.values()) == set((ROOT / "docs/examples").glob("*.*"))


def test_no_name_hides_another_example_or_a_group():
    scenarios = list_scenarios()
    groups = {name.rpartition("/")[0] for name in scenarios}
    names = [*TEMPLATES, *list_inventories(), *scenarios, *groups, "scenarios"]
    assert len(names) == len(set(names))


@pytest.mark.parametrize(
    ("arguments", "names"),
    [
        ([], [*TEMPLATES, *list_inventories(), "health/old-certificates"]),
        (["rolls"], ["rolls/downgrade", "rolls/maintenance/first-server-without-server"]),
        (["scenarios"], list_scenarios()),
    ],
)
def test_a_list_has_a_row_for_each_name(capsys, arguments, names):
    assert main(arguments) == 0
    output = capsys.readouterr().out
    assert [name for name in names if f"  {name}  " not in output] == []


@pytest.mark.parametrize(
    ("name", "path"), [*TEMPLATES.items(), ("edge", EDGE), ("rolls/downgrade", DOWNGRADE)]
)
def test_an_example_is_printed_unchanged(capsysbinary, name, path):
    assert main([name]) == 0
    assert capsysbinary.readouterr().out == path.read_bytes()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["playbok"], "Did you mean `playbook`"),
        (["upgrade.yml"], "Did you mean `playbook`"),
        (["downgrade"], "Did you mean `rolls/downgrade`"),
        (["lab/scenarios/../../pyproject.toml"], "no example named"),
        ([""], "no example named"),
        (["timer", "service"], "takes one name"),
    ],
)
def test_a_wrong_name_is_refused(arguments, message):
    with pytest.raises(UsageError, match=message):
        main(arguments)


def test_the_lab_finds_an_example_by_its_name_or_its_path():
    assert find_lab_inventory("edge") == EDGE
    assert find_lab_inventory("./inventories/examples/edge.yaml") == EDGE
    assert find_scenario("rolls/downgrade") == DOWNGRADE
    assert find_scenario("lab/scenarios/rolls/downgrade.yaml") == DOWNGRADE
    assert find_scenario("rke2_acceptance/lab/scenarios/rolls/downgrade.yaml") == DOWNGRADE


def test_a_file_wins_over_an_example_but_a_directory_does_not():
    Path("hardened").touch()
    Path("edge").mkdir()
    assert find_lab_inventory("hardened") == Path("hardened")
    assert find_lab_inventory("edge") == EDGE


def test_a_missing_file_is_not_replaced_by_an_example():
    assert find_lab_inventory("edge.yaml") == Path("edge.yaml")


def test_the_lab_does_not_start_with_a_mistyped_name():
    with pytest.raises(LabProcessError, match=r"--lab-inventory: .*Did you mean `load-balancer`"):
        LabProcess.start(["--lab-inventory=loadbalancer"])
