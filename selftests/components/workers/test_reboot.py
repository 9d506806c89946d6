"""Tests of the checks that a machine really rebooted and kept its identity (W-2)."""

import pytest

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.host.machine import MachineIdentity, parse_boot_id
from rke2_acceptance.cluster.queries.host.units import parse_unit
from rke2_acceptance.cluster.queries.kube.nodes import parse_nodes
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.workers.reboot_drill import (
    BootIdentity,
    RebootRun,
    Reboots,
    check_machine_rebooted,
    check_no_not_ready_taints,
    check_node_identity_preserved,
    check_node_reports_boot_id,
    check_node_reports_new_boot,
    check_unit_enabled_at_boot,
    was_reboot_never_requested,
)
from rke2_acceptance.drills.units import TransientUnit
from selftests.components.drill_world import build_drill_world
from selftests.components.texts import items, node_object, unit
from selftests.components.world import Reply, wetopi
from selftests.drills.test_drill_units import shown

NODE = wetopi().node("rke-platform02")
OLD, NEW = "11111111-2222-4333-8444-555555555555", "99999999-2222-4333-8444-555555555555"
BEFORE = BootIdentity(OLD, "m" * 32, "uid-1")
UNIT = "rke2-drill-x-W-2-1"
ROLE = Label("wetopi.io/role", "platform")


def registered_node(boot=NEW, ready="True", uid="uid-1", labels=(ROLE,), taints=()):
    item = node_object(NODE.name, taints=list(taints))
    item["metadata"] |= {"uid": uid, "labels": {label.key: label.value for label in labels}}
    item["status"]["nodeInfo"] = {"bootID": boot}
    item["status"]["conditions"][0]["status"] = ready
    parsed = parse_nodes(items([item])).find_node(NODE.name)
    assert parsed is not None
    return parsed


def reboot_run(boot, load="loaded"):
    return RebootRun(boot, TransientUnit(f"{UNIT}.service", load, "active", "exited", "success", 0))


def test_new_boot_id_confirms_the_reboot():
    assert check_machine_rebooted(reboot_run(NEW, "not-found"), BEFORE, NODE) == ()
    assert check_node_reports_new_boot(registered_node(), BEFORE, NODE) == ()


def test_unchanged_boot_id_after_the_request_fails():
    (finding,) = check_machine_rebooted(reboot_run(OLD), BEFORE, NODE)
    assert finding.startswith(f"rke-platform02 was not rebooted: its boot id is still {OLD}")


def test_reboot_that_was_never_requested_is_inconclusive():
    with pytest.raises(InconclusiveError, match="was never told to"):
        check_machine_rebooted(reboot_run(OLD, "not-found"), BEFORE, NODE)


def test_reboot_is_in_progress_until_the_boot_id_changes():
    assert check_machine_rebooted(reboot_run(OLD), BEFORE, NODE) != ()
    assert check_machine_rebooted(reboot_run(NEW, "not-found"), BEFORE, NODE) == ()
    assert was_reboot_never_requested(reboot_run(OLD, "not-found"), BEFORE)
    assert not was_reboot_never_requested(reboot_run(NEW, "not-found"), BEFORE)


@pytest.mark.parametrize("boot", [OLD, ""])
def test_a_kubelet_that_has_not_reported(boot):
    (finding,) = check_node_reports_new_boot(registered_node(boot, ready="Unknown"), BEFORE, NODE)
    assert "not Ready (Unknown)" in finding
    with pytest.raises(InconclusiveError, match="counts as Ready"):
        check_node_reports_new_boot(registered_node(boot), BEFORE, NODE)
    assert check_node_reports_new_boot(None, BEFORE, NODE) != ()


def test_api_and_machine_must_agree_on_the_boot_id_beforehand():
    assert check_node_reports_boot_id(registered_node(OLD), OLD, NODE) == ()
    assert (
        f"the API has boot id {NEW}"
        in check_node_reports_boot_id(registered_node(NEW), OLD, NODE)[0]
    )
    assert "none" in check_node_reports_boot_id(registered_node(""), OLD, NODE)[0]
    assert check_node_reports_boot_id(None, OLD, NODE) != ()


@pytest.mark.parametrize(
    ("changes", "machine", "expected_text"),
    [
        ({}, "m", ""),
        ({"uid": "uid-2"}, "m", "was registered again"),
        ({}, "n", "the machine ID changed"),
        ({"labels": ()}, "m", "has no label wetopi.io/role, expected wetopi.io/role=platform"),
        (
            {"labels": (Label(ROLE.key, "Platform"),)},
            "m",
            "has `wetopi.io/role=Platform`, expected",
        ),
    ],
)
def test_identity_and_label_are_kept(changes, machine, expected_text):
    findings = check_node_identity_preserved(
        registered_node(**changes), MachineIdentity(machine * 32, NODE.name), BEFORE, NODE, wetopi()
    )
    assert (expected_text in findings[0]) if expected_text else findings == ()


def test_only_not_ready_taints_are_reported():
    other = {"key": "a", "effect": "NoSchedule"}
    assert check_no_not_ready_taints(registered_node(taints=[other]), NODE) == ()
    for key in ("node.kubernetes.io/not-ready", "node.cilium.io/agent-not-ready"):
        findings = check_no_not_ready_taints(
            registered_node(taints=[other, {"key": key, "effect": "NoExecute"}]), NODE
        )
        assert [finding.observed for finding in findings] == [
            f"rke-platform02 has the taint {key}:NoExecute"
        ]


@pytest.mark.parametrize(("state", "passes"), [("enabled", True), ("disabled", False), ("", False)])
def test_an_agent_that_would_not_start_forbids_the_drill(state, passes):
    name = "rke2-agent.service"
    parsed = parse_unit(unit(name, UnitFileState=state), name)
    assert (check_unit_enabled_at_boot(parsed, NODE) == ()) is passes


def test_boot_id_and_unit_are_queried_together():
    world = build_drill_world()
    show = (
        f"systemctl show -p Id,LoadState,ActiveState,SubState,Result,ExecMainStatus {UNIT}.service"
    )
    world.say(NODE.name, "cat /proc/sys/kernel/random/boot_id", Reply(f"{NEW}\n"))
    gone = shown(f"{UNIT}.service", "not-found", "inactive", "dead")
    world.say(NODE.name, show, Reply(gone))
    assert Reboots(world.cluster, world).for_unit(NODE, UNIT).boot_id == NEW


@pytest.mark.parametrize("text", ["", "x", OLD.upper().replace("1", "A"), f"{OLD}\n{OLD}"])
def test_invalid_boot_id_is_rejected(text):
    with pytest.raises(ParseError):
        parse_boot_id(text)
