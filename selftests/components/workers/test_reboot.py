"""W-2: whether a machine was really rebooted, and what of it is as before."""

from dataclasses import replace

import pytest

from rke2_acceptance.components.workers.reboot import (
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
from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.host.machine import MachineIdentity, parse_boot_id
from rke2_acceptance.queries.host.units import parse_unit
from rke2_acceptance.queries.kube.nodes import parse_nodes
from rke2_acceptance.queries.results import ParseError
from selftests.components.drilling import drilled
from selftests.components.texts import items, node_object, unit
from selftests.components.world import Reply, wetopi
from selftests.drills.test_drill_units import shown

NODE = wetopi().node("rke-platform02")
OLD, NEW = "11111111-2222-4333-8444-555555555555", "99999999-2222-4333-8444-555555555555"
BEFORE = BootIdentity(OLD, "m" * 32, "uid-1")
UNIT = "rke2-drill-x-W-2-1"
ROLE = Label("wetopi.io/role", "platform")


def seen(boot=NEW, ready="True", **changes):
    item = node_object(NODE.name, taints=changes.pop("taints", []))
    item["status"]["nodeInfo"] = {"bootID": boot}
    item["status"]["conditions"][0]["status"] = ready
    found = parse_nodes(items([item])).find_node(NODE.name)
    assert found is not None
    return replace(found, **({"uid": "uid-1", "labels": (ROLE,)} | changes))


def told(boot, load="loaded"):
    return RebootRun(boot, TransientUnit(f"{UNIT}.service", load, "active", "exited", "success", 0))


def test_another_boot_proves_it_however_fast_it_was():
    assert check_machine_rebooted(told(NEW, "not-found"), BEFORE, NODE) == ()
    assert check_node_reports_new_boot(seen(), BEFORE, NODE) == ()


def test_the_same_boot_after_it_was_told_to_is_a_known_no():
    (finding,) = check_machine_rebooted(told(OLD), BEFORE, NODE)
    assert finding.startswith(f"rke-platform02 was not rebooted: its boot id is still {OLD}")


def test_a_machine_that_was_never_told_to_decides_nothing():
    with pytest.raises(InconclusiveError, match="was never told to"):
        check_machine_rebooted(told(OLD, "not-found"), BEFORE, NODE)


def test_a_reboot_is_under_way_until_the_boot_is_another_one():
    assert check_machine_rebooted(told(OLD), BEFORE, NODE) != ()
    assert check_machine_rebooted(told(NEW, "not-found"), BEFORE, NODE) == ()
    assert was_reboot_never_requested(told(OLD, "not-found"), BEFORE)
    assert not was_reboot_never_requested(told(NEW, "not-found"), BEFORE)


@pytest.mark.parametrize("boot", [OLD, ""])
def test_a_kubelet_that_has_not_reported(boot):
    (finding,) = check_node_reports_new_boot(seen(boot, ready="Unknown"), BEFORE, NODE)
    assert "not Ready (Unknown)" in finding
    with pytest.raises(InconclusiveError, match="counts as Ready"):
        check_node_reports_new_boot(seen(boot), BEFORE, NODE)
    assert check_node_reports_new_boot(None, BEFORE, NODE) != ()


def test_before_it_api_and_machine_must_tell_of_the_same_boot():
    assert check_node_reports_boot_id(seen(OLD), OLD, NODE) == ()
    assert f"the API has boot id {NEW}" in check_node_reports_boot_id(seen(NEW), OLD, NODE)[0]
    assert "none" in check_node_reports_boot_id(seen(""), OLD, NODE)[0]
    assert check_node_reports_boot_id(None, OLD, NODE) != ()


@pytest.mark.parametrize(
    ("changes", "machine", "says"),
    [
        ({}, "m", ""),
        ({"uid": "uid-2"}, "m", "was registered anew"),
        ({}, "n", "another machine answers"),
        ({"labels": ()}, "m", "has no label wetopi.io/role, must be wetopi.io/role=platform"),
        ({"labels": (Label(ROLE.key, "Platform"),)}, "m", "has `wetopi.io/role=Platform`, must be"),
    ],
)
def test_identity_and_label_are_kept(changes, machine, says):
    findings = check_node_identity_preserved(
        seen(**changes), MachineIdentity(machine * 32, NODE.name), BEFORE, NODE, wetopi()
    )
    assert (says in findings[0]) if says else findings == ()


def test_taints_of_a_node_that_is_not_ready_are_residue_and_others_are_not():
    other = {"key": "a", "effect": "NoSchedule"}
    assert check_no_not_ready_taints(seen(taints=[other]), NODE) == ()
    for key in ("node.kubernetes.io/not-ready", "node.cilium.io/agent-not-ready"):
        left = check_no_not_ready_taints(
            seen(taints=[other, {"key": key, "effect": "NoExecute"}]), NODE
        )
        assert [each.seen for each in left] == [f"rke-platform02 has the taint {key}:NoExecute"]


@pytest.mark.parametrize(("state", "holds"), [("enabled", True), ("disabled", False), ("", False)])
def test_an_agent_that_would_not_start_forbids_the_drill(state, holds):
    name = "rke2-agent.service"
    found = parse_unit(unit(name, UnitFileState=state), name)
    assert (check_unit_enabled_at_boot(found, NODE) == ()) is holds


def test_machine_and_unit_are_asked_at_once():
    world = drilled()
    show = (
        f"systemctl show -p Id,LoadState,ActiveState,SubState,Result,ExecMainStatus {UNIT}.service"
    )
    world.say(NODE.name, "cat /proc/sys/kernel/random/boot_id", Reply(f"{NEW}\n"))
    gone = shown(f"{UNIT}.service", "not-found", "inactive", "dead")
    world.say(NODE.name, show, Reply(gone))
    assert Reboots(world.cluster, world).for_unit(NODE, UNIT).boot_id == NEW


@pytest.mark.parametrize("text", ["", "x", OLD.upper().replace("1", "A"), f"{OLD}\n{OLD}"])
def test_what_is_no_boot_id_is_refused(text):
    with pytest.raises(ParseError):
        parse_boot_id(text)
