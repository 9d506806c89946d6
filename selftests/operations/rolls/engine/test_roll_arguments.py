"""What the command line says about a roll, and the order of a step's gates."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from rke2_acceptance.cli import catalog
from rke2_acceptance.cli.rolls import to_pytest_arguments
from rke2_acceptance.cli.usage import UsageError
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.procedures.model.repeatable import RepeatableProcedure, RepeatableStep
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls import options
from rke2_acceptance.session.rolls.command import parse_acceptances
from rke2_acceptance.session.rolls.procedure import RollPhase, load_procedure
from rke2_acceptance.session.rolls.request import parse_request
from selftests.project.tree import ROOT
from selftests.session.suite import WETOPI, suite

EXAMPLES = ROOT / "inventories" / "examples"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("upgrade before --to v1 --drain", "upgrade_before --to v1 --drain"),
        ("upgrade next --resume a --lab", "upgrade_next --rke2-node=a --resume --lab"),
        (
            "maintenance before --rke2-kind reboot a",
            "maintenance_before --rke2-node=a --rke2-kind reboot",
        ),
        ("maintenance before reboot a", "maintenance_before --rke2-node=a --rke2-kind=reboot"),
        ("maintenance reboot node a", "maintenance_node --rke2-node=a --rke2-kind=reboot"),
    ],
)
def test_commands_become_a_marker_and_options(line, expected):
    command, *arguments = line.split()
    assert to_pytest_arguments(command, arguments) == ["-m", *expected.split()]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("upgrade", "needs a step"),
        ("upgrade befor", "The steps are check, before,"),
        ("maintenance reboot", "maintenance --help"),
        ("upgrade after a", "takes only options"),
        ("upgrade after -m health", "leave out -m"),
    ],
)
def test_a_wrong_step_is_refused(line, expected):
    command, *arguments = line.split()
    with pytest.raises(UsageError, match=expected):
        to_pytest_arguments(command, arguments)


def build_config(given):
    return SimpleNamespace(
        getoption=lambda name, default=None: given.get(name.removeprefix("--rke2-")),
        option=SimpleNamespace(authorize=given.get("authorize"), ssh=given.get("ssh")),
        args_source=pytest.Config.ArgsSource.ARGS,
        args=given.get("args", ["tests"]),
        invocation_params=SimpleNamespace(dir=ROOT),
    )


@pytest.mark.parametrize(
    ("marker", "given", "expected"),
    [
        ("upgrade_before", {}, "name the target version"),
        ("upgrade_before", {"to": "v1.36.4"}, "with its rke2rN"),
        ("upgrade_before", {"to": ""}, "is a variable unset"),
        ("upgrade_before", {"to": "v1.36.4+rke2r1", "node": ["a"]}, "covers every node"),
        ("upgrade_next", {"node": [""]}, "is a variable unset"),
        ("upgrade_next", {"node": ["a", "b"]}, "one node at a time"),
        ("upgrade_next", {"drain": True}, "belongs to `before`"),
        ("upgrade_next", {"authorize": "Ana"}, "only `watch`"),
        ("upgrade_node", {}, "name the node"),
        ("upgrade_after", {"lf": True}, "leave out --lf"),
        ("upgrade_after", {"deselect": ["x"]}, "leave out --deselect"),
        ("upgrade_after", {"args": ["tests/roll/test_after.py::test_etcd"]}, "only as a whole"),
        ("upgrade_after", {"ssh": "a"}, "needs an inventory"),
        ("upgrade_abandon", {}, "say why"),
        ("maintenance_before", {"kind": "rebot"}, "Did you mean reboot"),
        ("maintenance_before", {"kind": "upgrade"}, "there is no kind"),
    ],
)
def test_a_wrong_request_is_refused(marker, given, expected):
    with pytest.raises(pytest.UsageError, match=expected):
        parse_request(build_config(given), *options.parse_marker(marker))


def test_acceptances_name_checks_findings_and_objects():
    load_procedure()
    values = ["H6: no S3 yet", "H7.quota=a:b: see: ticket", "before.budgets = ns/x:by design"]
    assert parse_acceptances(values) == {
        "H6": "no S3 yet",
        "H7.quota=a:b": "see: ticket",
        "before.budgets=ns/x": "by design",
    }


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("H6", "NAME: reason"),
        ("H6: ", "NAME: reason"),
        ("H6: ...", "write it in words"),
        ("before.budget: x", "Did you mean before.budgets"),
        ("next.quorum: x", "cannot be accepted"),
    ],
)
def test_a_wrong_acceptance_is_refused(value, expected):
    load_procedure()
    with pytest.raises(pytest.UsageError, match=expected):
        parse_acceptances([value])


def test_gates_run_in_order_and_wait_for_what_a_left_out_gate_needed():
    step = RepeatableStep(RollPhase.NODE, "", rolling=True)
    for name, settings in {
        "settled": {"last": True},
        "pods": {"depends_on": ["node.etcd"]},
        "etcd": {"depends_on": ["node.service"], "applies": lambda node: node.runs_etcd},
        "service": {},
        "vip": {"requires": [Part.KEEPALIVED]},
        "budgets": {"only_if": (lambda roll, cluster: roll.drains, "it does not drain")},
        "booted": {"kinds": ["reboot"], "first": True},
        "version": {"kinds": ["upgrade"]},
    }.items():
        step.gate(name, stop="", **settings)(lambda: None)
    cluster = load_inventory(EXAMPLES / "load-balancer.yaml")
    agent = replace(cluster.workers[0], name="a")
    expanded = step.expand(SimpleNamespace(kind="reboot", drains=False), cluster, agent)
    assert {task.key: task.waits_for for task, _ in expanded.tasks} == {
        "node.booted[a]": (),
        "node.service[a]": (),
        "node.pods[a]": ("node.service[a]",),
        "node.settled[a]": ("node.booted[a]", "node.service[a]", "node.pods[a]"),
    }
    assert list(expanded.left_out) == ["node.etcd", "node.vip", "node.budgets"]


def test_rolling_steps_finish_one_node_before_the_next():
    runs = RepeatableProcedure(load_procedure().steps).list_runs(["a", "b"])
    assert [f"{step.name} {node or ''}".strip() for step, node in runs] == [
        *("before", "next a", "node a", "next b", "node b", "after")
    ]


@pytest.mark.parametrize("kind", RollKind)
def test_every_step_of_every_kind_has_gates_with_short_titles(kind):
    for step in load_procedure().to_json(kind):
        assert step["gates"]
        assert [gate["title"] for gate in step["gates"] if len(gate["title"]) > 60] == []


def test_list_and_explain_know_the_gates_of_a_roll(capsys):
    catalog.list_items(["reboot"])
    catalog.explain(["before.budgets", "next.state"])
    output = capsys.readouterr().out
    assert "maintenance node: has this node recovered?" in output
    assert "node.version " not in output
    assert "--accept='before.budgets: REASON'" in output


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["tests/roll"], "only as a whole step"),
        (["-m", "upgrade_node or health"], "selected on its own"),
        (["-m", "health", "--to=v1.36.4+rke2r1"], "--to belongs to a step of a roll"),
    ],
)
def test_no_other_selection_runs_a_gate_of_a_roll(tmp_path, arguments, expected):
    ended = suite(f"--inventory={WETOPI}", f"--reports={tmp_path}", *arguments)
    assert (ended.status, expected in ended.text) == (4, True), ended.text


@pytest.mark.thorough
def test_the_gates_of_a_roll_are_collected_only_for_their_step():
    assert "tests/roll" not in suite("--collect-only", "-q", "-m", "not drill").text
    listed = suite("--collect-only", "-q", "-m", "upgrade_node").text
    assert "tests/roll/test_node.py" in listed
    assert "test_before.py" not in listed


@pytest.mark.thorough
@pytest.mark.parametrize("example", ["single-server", "split-roles"])
def test_a_plan_shows_the_changes_and_writes_nothing(tmp_path, example):
    arguments = ("--plan", f"--inventory={EXAMPLES / example}.yaml", f"--reports={tmp_path}")
    ended = suite(*arguments, "-m", "upgrade_watch", "--authorize=Ana")
    assert ended.status == 0, ended.text
    assert "! store the event" in ended.text
    assert "PATCH /api/v1/nodes/" in ended.text
    assert "xx-" not in ended.text
    assert list(tmp_path.iterdir()) == []
