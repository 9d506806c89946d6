"""All that a release has offered (`surface.txt`) is still there, asked as its users would ask."""

import json
import re
import subprocess
import sys
from ast import literal_eval
from copy import deepcopy
from functools import cache
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.gates import Phase, get_gate
from rke2_acceptance.inventory.limits import Limits
from rke2_acceptance.inventory.loader import InventoryError, load_inventory
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.lab import scenario
from selftests.passed import pass_all_before
from selftests.project.tree import ROOT
from selftests.session.suite import WETOPI, suite


def offered(*kinds):
    """Name and detail of each line of these kinds."""
    lines = Path(__file__).with_name("surface.txt").read_text("utf-8").splitlines()
    rows = [[*line.split(" | ", 2), ""] for line in lines]
    found = {row[1]: row[2] for row in rows if row[0] in kinds}
    assert found
    return found


@cache
def python(*words):
    return subprocess.check_output([sys.executable, *words], cwd=ROOT, text=True, timeout=60)


def test_options():
    told = suite("--help").text
    for name, shape in offered("option").items():
        value = "\\s" if shape == "flag" else f"[= ]{re.escape(shape.split()[0])}"
        assert re.search(f"(?m)^  {name}{value}", told), name


def test_markers():
    told = re.findall(r"(?m)^@pytest\.mark\.(\S+):", suite("--markers").text)
    assert set(offered("marker")) <= set(told)


def test_gates_and_verdicts():
    gates = offered("gate")
    listed = suite("--collect-only", "-q", f"--gate={','.join(gates)}")
    assert listed.text.count("::test_") == len(gates), listed.text
    for name, detail in gates.items():
        gate, (phase, each, *flags) = get_gate(name), detail.split()
        assert (phase, each) == (f"phase={gate.phase.value}", f"each={gate.scope}")
        assert all(getattr(gate, flag) for flag in flags), name
    assert set(offered("verdict")) <= set(Verdict)


def test_fixtures():
    told = re.findall(r"(?m)^(\w+) .*-- ", suite("--fixtures").text)
    assert set(offered("fixture")) <= set(told)


def test_what_a_gate_reaches_through_its_fixtures(tmp_path):
    (tmp_path / "test_own.py").write_text(
        "from fixtures.session.marks import gate\n"
        "@gate('C.5')\n"
        "def test_members(request):\n"
        f"    for name in {list(offered('member'))}:\n"
        "        fixture, member = name.split('.')\n"
        "        assert member in dir(request.getfixturevalue(fixture)), name\n"
    )
    reports = pass_all_before(tmp_path / "reports", Phase.F6)
    where = ("tests/w", str(tmp_path / "test_own.py"), f"--reports={reports}")
    ended = suite("--lab", "-c", "pyproject.toml", *where, "--gate=C.5", "--authorize=Ana")
    assert "1 of 1 gate PASS" in ended.text, ended.text


def test_imports():
    lines = [f"from {module} import {names}" for module, names in offered("import").items()]
    assert python("-c", "\n".join([*lines, "print(Verdict.PASS)"])) == "PASS\n"


def test_commands():
    told = {name: python(*name.split()[1:], "--help") for name in offered("command")}
    for name, detail in offered("flag", "argument").items():
        command, _, word = name.rpartition(" ")
        words = literal_eval(detail.removeprefix("choices=")) if detail else [word]
        assert all(each in told[command] for each in words), name


def test_faults():
    lines = python("-m", "lab", "faults").splitlines()
    current = dict(line.split(": ", 1) for line in lines if re.match(r"[\w-]+: ", line))
    for name, parameters in offered("fault").items():
        before, now = (set(text.strip("{}").split(", ")) for text in (parameters, current[name]))
        assert before - {"no parameters"} <= now, name
        assert all("=" in added for added in now - before), f"{name} gained a required parameter"


def test_targets_of_make():
    told = subprocess.check_output(["make", "help"], cwd=ROOT, text=True)
    assert set(offered("make")) <= set(re.findall(r"(?m)^make (\w+)", told))


def complaint(read, document, key, value, path):
    """What a parser says of the document with that dotted key set."""
    *tables, last = key.split(".")
    table = document
    for name in tables:
        listed = name.endswith("[]")
        table = table.setdefault(name[:-2], [{}])[0] if listed else table.setdefault(name, {})
    table[last] = value
    path.write_text(json.dumps(document))
    try:
        read(path)
    except (InventoryError, ValueError) as error:
        return str(error)
    return ""


@pytest.mark.parametrize("kind", ["inventory", "scenario"])
def test_keys_and_values(kind, tmp_path):
    read, document = {
        "inventory": (load_inventory, yaml.safe_load(Path(WETOPI).read_text("utf-8"))),
        "scenario": (
            scenario.load_scenario,
            {"name": "kept", "files": [{"path": "docs", "git": "behind"}]},
        ),
    }[kind]

    def of(key, value="1"):
        return complaint(read, deepcopy(document), key, value, tmp_path / "kept.yaml")

    assert "unknown key" in of("nonsense")
    assert [key for key in offered(kind) if "unknown key" in of(key)] == []
    for each in offered(f"{kind}-value"):
        key, value = each.split("=")
        refusal = of(key, "nonsense")
        assert "nonsense" in refusal
        assert of(key, value) != refusal.replace("nonsense", value), each


def test_defaults_of_the_limits():
    limits = {key: detail for key, detail in offered("inventory").items() if detail}
    assert limits == {key: f"default={getattr(Limits(), key.split('.')[1])}" for key in limits}


@pytest.mark.parametrize(
    "part", ["fixtures.session.guard", "fixtures.session.provide", "lab.plugin"]
)
def test_no_part_is_switched_off_by_its_old_name(part, tmp_path):
    ended = suite("--lab", f"--reports={tmp_path}", "--gate=0.7", "-p", f"no:{part}")
    assert ended.status == 4, ended.text
