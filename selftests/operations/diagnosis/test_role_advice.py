"""A repair refers to the Ansible role because of what it declares, and not because of its words."""

import re
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.known_causes import get_cause, list_causes
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.role_steps import APPLY_THE_ROLE
from rke2_acceptance.components.nodes.setting_keys import FORMS
from rke2_acceptance.components.nodes.startup import StartupSettings
from rke2_acceptance.operations.diagnosis.advice import prepare_advice, refer_to_role
from rke2_acceptance.operations.diagnosis.step_rules import Situation, filter_repair

CLUSTER = SimpleNamespace(
    has=lambda _: True,
    is_api_only=True,
    nodes=[
        SimpleNamespace(name="server", role=Role.CONTROL_PLANE),
        SimpleNamespace(name="worker", role=Role.WORKER),
    ],
)
CORRECT = "Correct the rke2-server role's variables:"
RESTART = Fix("Start the unit again.", Effect.STOPS_NODE)


def advise(steps, node="server", *, is_bring_up=True):
    return refer_to_role(tuple(steps), CLUSTER, [node], is_bring_up=is_bring_up)


def test_a_setting_is_corrected_in_the_role_without_a_file_or_a_restart_by_hand():
    startup = Mock(locate=lambda _: "/etc/rancher/rke2/config.yaml")
    edit = StartupSettings.advise(startup, "cni", "set `cni`", ".")
    assert edit == "set `cni` in /etc/rancher/rke2/config.yaml."
    assert advise([edit, RESTART]) == (CORRECT, "set `cni`.", APPLY_THE_ROLE)


def test_only_the_declaration_decides():
    assert advise([Fix("Smile.", edits=Edit.SETTING)]) == (CORRECT, "Smile.", APPLY_THE_ROLE)
    steps = (Fix("Correct the quoted line in config.yaml."), RESTART)
    assert advise(steps) == steps


@pytest.mark.parametrize("name", ["profile", "reservation-too-large", "conflicting-settings"])
def test_a_known_cause_refers_to_the_role(name):
    steps = get_cause(name).list_steps()
    assert advise(steps) == (CORRECT, steps[0], APPLY_THE_ROLE)


def test_the_role_is_that_of_the_node_which_has_the_setting():
    assert "the rke2-agent role's" in advise(get_cause("flag").list_steps(), "worker")[0]
    assert advise(get_cause("certificate-name").list_steps(), "worker")[0] == CORRECT


def test_a_repair_of_the_host_keeps_its_restart():
    steps = [*get_cause("swap").list_steps(), RESTART]
    note, *kept = advise(steps)
    assert note.startswith("Change no setting of RKE2 by hand")
    assert kept == steps


def test_the_role_is_not_applied_if_a_restart_is_useless_or_unsafe():
    steps = get_cause("flag").list_steps()
    fixed = advise([*get_cause("ranges-overlap").list_steps(), *steps])
    assert "rollback" in fixed[-1]
    assert steps[1] not in fixed
    without_quorum = advise(filter_repair(steps, Situation()))
    for advice in (fixed, without_quorum, advise(steps, is_bring_up=False)):
        text = " ".join(advice)
        assert "the rke2-server role's variables" in text
        assert "apply" not in text


def test_the_correction_is_printed_even_if_the_role_must_not_be_applied():
    steps = advise(get_cause("flag").list_steps())
    *printed, notice = filter_repair(steps, Situation())
    assert (*printed, APPLY_THE_ROLE) == steps
    assert "Repair the other etcd servers first" in notice


def test_another_cluster_has_no_role():
    steps = get_cause("flag").list_steps()
    assert refer_to_role(steps, Mock(has=lambda _: False), [], is_bring_up=True) == steps


def test_every_known_cause_that_changes_a_setting_declares_it():
    verbs = "set|correct|add|remove|copy|use|give|lower|raise|name|list"
    change = re.compile(
        rf"(?i)(^|[.,] |or |and )({verbs}) [^.]*(`({'|'.join(FORMS)})[`:]|{{settings)"
    )
    undeclared = [
        cause.name for cause in list_causes() if change.search(cause.repair) and not cause.edits
    ]
    assert undeclared == []


def test_a_health_finding_names_the_role_once_even_if_a_roll_prepares_it_again():
    ctx = Context(CLUSTER, SimpleNamespace(get_cached=lambda _: None), "", None, {})
    prepared = prepare_advice([Finding("no copy", code="H6.no-copy")], ctx)
    assert prepared[0].count("the rke2-server role's variables") == 1
    assert prepare_advice(prepared, ctx) == prepared
