"""A command in the advice of a finding says on which host or cluster it runs."""

import ast
import re
from functools import cache
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.operations.diagnosis.commands import adapt_commands

pytestmark = pytest.mark.thorough

ROOT = Path(__file__).resolve().parents[2]
HOST_COMMAND = re.compile(
    r"(sudo|systemctl|journalctl|crictl|etcdctl|rke2|ip|ss|nft|df|du|dmesg|sysctl|findmnt) "
)
# `build_inconclusive_error` and `check_nodes` put the host in front of these.
COMPLETED_LATER = {
    "systemctl cat NAME",
}
ADVICE_NAME = re.compile(r"(?i)(\w+_)?(hint|diagnose|fix)")


def list_texts(node):
    """Return the texts that an expression spells out, with `NAME` for each inserted value."""
    match node:
        case ast.Constant(value=str(text)):
            return [text]
        case ast.JoinedStr():
            parts = (
                part.value if isinstance(part, ast.Constant) else "NAME" for part in node.values
            )
            return ["".join(parts)]
        case ast.Tuple() | ast.List() | ast.IfExp() | ast.BoolOp() | ast.ListComp():
            return [text for part in ast.iter_child_nodes(node) for text in list_texts(part)]
    return []


def list_advice(node):
    """Return the texts that this node passes or assigns as advice."""
    match node:
        case ast.Call(func=ast.Name(id="Fix" | "Diagnose" | "declare_steps")):
            return list_texts(ast.List(node.args))
        case (
            ast.keyword(arg=str(name))
            | ast.Assign(targets=[ast.Name(id=name)])
            | ast.AnnAssign(target=ast.Name(id=name))
        ) if ADVICE_NAME.fullmatch(name):
            return list_texts(node.value)
    return []


@cache
def list_steps():
    """Return the file and the text of each step in the source."""
    layers = ("cluster/queries", "components", "drills", "operations", "session")
    directories = [ROOT / "tests", *(ROOT / "rke2_acceptance" / name for name in layers)]
    return [
        (str(path.relative_to(ROOT)), step)
        for directory in directories
        for path in directory.rglob("*.py")
        if re.search(r"Fix\(|[Dd]iagnose|hint|\bfix", source := path.read_text())
        for node in ast.walk(ast.parse(source))
        for text in list_advice(node)
        for step in text.splitlines()
    ]


def test_a_command_for_a_host_names_the_host():
    assert any(step.startswith("on NAME: sudo ") for _, step in list_steps())
    unplaced = [
        (file, step)
        for file, step in list_steps()
        if HOST_COMMAND.match(step) and step not in COMPLETED_LATER
    ]
    assert unplaced == []


def test_a_command_for_the_api_names_the_kubeconfig_of_the_run():
    cluster = SimpleNamespace(api_login=SimpleNamespace(kubectl="kubectl --context=shop"))
    steps = [step for _, step in list_steps() if "kubectl " in step and not step.startswith("on ")]
    assert steps
    adapted = adapt_commands(Finding("broken", fix=steps), cluster).fix
    assert [
        step for step in adapted if re.search(r"(^|[`(]|[|&;:] )kubectl (?!--context)", step)
    ] == []
