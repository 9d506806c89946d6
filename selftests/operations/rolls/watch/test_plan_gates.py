"""Tests of the gates that check system-upgrade-controller's Plans and the release label."""

import json
import random
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.lab.api.objects import apply_merge_patch
from rke2_acceptance.operations.roll_checks import plans, preflight
from rke2_acceptance.operations.roll_checks.withdrawal import Withdrawal
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import TARGET, serve_roll

EXAMPLE = Path(__file__).parents[4] / "docs/examples/plans.yaml"
BEFORE = ("before.plans", "before.plan-selector", "before.release-label")
NEXT = ("next.plans", "next.release-label")
SERVER, OTHER_SERVER, AGENT = "rke-cp01", "rke-cp02", "rke-platform01"
RESOLVED = {"latestVersion": TARGET.replace("+", "-"), "latestHash": "abc"}


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab")) as lab:
        # The tests set each Plan's status themselves, so the controller must not start.
        lab.lab.world.upgrade_controller.is_running = True
        yield lab


@pytest.fixture
def lab(shared_lab):
    def reset(world):
        for plan in world.objects.select("Plan"):
            world.objects.delete("Plan", "system-upgrade", plan["metadata"]["name"])

    shared_lab.apply(reset)
    for name in (SERVER, OTHER_SERVER):
        label(shared_lab, name, {RELEASE_LABEL: None, "plan.upgrade.cattle.io/rke2-servers": None})
    shared_lab.create_roll()
    return shared_lab


def label(lab, name, labels):
    patch = {"metadata": {"labels": labels}}
    lab.apply(lambda world: world.objects.merge("Node", "", name, patch))


def read_example(roll_id="test"):
    """Return the manual's Plans as the API has them once the controller has resolved them."""
    documents = yaml.safe_load_all(EXAMPLE.read_text().replace("ROLL_ID", roll_id))
    return [apply_merge_patch(plan, {"status": RESOLVED}) for plan in documents]


def apply_example(lab, patch=None, roll_id="test"):
    """Apply the manual's Plans, with a patch for that of the servers."""
    servers, agents = read_example(roll_id)
    documents = [apply_merge_patch(servers, patch or {}), agents]
    lab.apply(lambda world: [world.objects.put(plan) for plan in documents])


def check_release(lab, name):
    context = lab.build_context("watch.plans", name)
    checks = (plans.check_one_plan_upgrades_node, plans.check_no_other_node_can_start)
    return "\n".join(context.evaluate(*checks))


@pytest.mark.parametrize("existing", [None, "plans-of-earlier-roll", "plan-for-os"])
def test_before_passes_when_the_plans_have_not_been_edited_yet(lab, existing):
    lab.apply(*([fault(existing)] if existing else []))
    assert lab.run_step("before", gates=BEFORE).verdicts == dict.fromkeys(BEFORE, "PASS")


@pytest.mark.thorough
def test_the_plans_of_the_manual_pass_every_gate_for_every_node(lab):
    apply_example(lab)
    assert lab.run_step("before", gates=BEFORE).verdicts == dict.fromkeys(BEFORE, "PASS")
    for name in lab.roll.nodes:
        assert lab.run_step("next", name, gates=NEXT).verdicts == dict.fromkeys(NEXT, "PASS")
        assert not check_release(lab, name)


@pytest.mark.parametrize(
    ("name", "gate", "cause"),
    [
        ("plan-without-tolerations", "before.plans", "does not tolerate the taint"),
        ("plan-follows-channel", "before.plans", "follows the channel"),
        ("plan-concurrency", "before.plans", "has concurrency 2 and selects servers"),
        ("plan-without-selector", "before.plan-selector", "as soon as its version is edited"),
        ("release-label-left", "before.release-label", f"label node rke-cp02 {RELEASE_LABEL}-"),
    ],
)
def test_before_names_what_is_wrong(lab, name, gate, cause):
    lab.apply(fault(name))
    failures = lab.run_step("before", gates=BEFORE).failures
    assert list(failures) == [gate]
    assert cause in failures[gate]


@pytest.mark.thorough
def test_a_toleration_must_match_the_key_the_value_and_the_effect(lab):
    taint = lab.cluster.control_plane_taint
    exact = {"key": taint.key, "value": taint.value, "effect": taint.effect}
    cases = [
        (exact, True),
        ({"key": taint.key, "operator": "Exists"}, True),
        (exact | {"value": "other"}, False),
        (exact | {"key": "other"}, False),
        ({"operator": "Exists", "effect": "PreferNoSchedule"}, False),
    ]
    for toleration, passes in cases:
        apply_example(lab, {"spec": {"tolerations": [toleration]}})
        assert (not lab.run_step("before", gates=BEFORE).failures) is passes, toleration


@pytest.mark.parametrize(
    ("patch", "cause"),
    [
        ({"spec": {"version": "v1.36.4+rke2r2"}}, "has the version v1.36.4+rke2r2, expected"),
        ({"spec": {"concurrency": 0}}, "has concurrency 0"),
        ({"spec": {"tolerations": None}}, "would stay Pending"),
        ({"spec": {"nodeSelector": {"matchLabels": {RELEASE_LABEL: "old"}}}}, "would not select"),
        ({"spec": {"nodeSelector": {"matchLabels": None}}}, "can start rke-cp02 and other nodes"),
        ({"spec": {"upgrade": {"image": "os"}, "version": "24.04"}}, "no Plans for RKE2"),
        ({"status": {"latestVersion": "v1.36.3-rke2r1"}}, "has not picked up"),
    ],
)
def test_a_node_is_not_released_to_the_wrong_plan(lab, patch, cause):
    complete = {"status": {"conditions": [{"type": "Complete", "status": "True"}]}}
    apply_example(lab, complete | patch)
    assert cause in check_release(lab, SERVER)


def test_a_node_is_not_released_to_two_plans(lab):
    apply_example(lab, {"spec": {"nodeSelector": {"matchExpressions": None}}})
    assert "2 Plans for RKE2 would select rke-platform01" in check_release(lab, AGENT)


def test_a_node_that_the_controller_counts_as_done_is_not_released(lab):
    apply_example(lab)
    label(lab, SERVER, {"plan.upgrade.cattle.io/rke2-servers": "abc"})
    assert "counts rke-cp01 as done" in check_release(lab, SERVER)


def test_the_selector_may_be_an_expression(lab):
    expressions = [
        {"key": RELEASE_LABEL, "operator": "In", "values": ["test"]},
        {"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"},
    ]
    selector = {"matchLabels": None, "matchExpressions": expressions}
    apply_example(lab, {"spec": {"nodeSelector": selector}})
    assert not lab.run_step("before", gates=BEFORE).failures
    assert not check_release(lab, SERVER)


def test_only_the_reserved_node_may_have_the_label(lab):
    label(lab, SERVER, {RELEASE_LABEL: "test"})
    assert list(lab.run_step("before", gates=BEFORE).failures) == ["before.release-label"]
    lab.record(EventType.RESERVED, SERVER)
    assert not lab.run_step("before", gates=BEFORE).failures
    lab.record(EventType.NODE_PASSED, SERVER)
    assert list(lab.run_step("next", OTHER_SERVER, gates=NEXT).failures) == ["next.release-label"]
    assert lab.run_step("after", gates=["after.release-label"]).failures


def test_abandoning_removes_the_labels_of_any_roll(lab):
    label(lab, SERVER, {RELEASE_LABEL: "test"})
    label(lab, OTHER_SERVER, {RELEASE_LABEL: "old"})
    for expected in ([SERVER, OTHER_SERVER], []):
        withdrawal = Withdrawal(lab.cluster, lab.client, lambda *_, **__: None)
        withdrawal.withdraw()
        assert list(withdrawal.unlabelled) == expected


def _corrupt(value, generator):
    """Return JSON data with some of its values replaced by values of other types."""
    if generator.random() < 0.08:
        return generator.choice([None, 1, "", "x", [], {}, [None], True])
    if isinstance(value, dict):
        return {key: _corrupt(child, generator) for key, child in value.items()}
    return [_corrupt(child, generator) for child in value] if isinstance(value, list) else value


def test_a_malformed_list_raises_only_parse_errors():
    failed = {"status": {"conditions": [{"type": "Failed", "status": "True", "reason": "x"}]}}
    items = [apply_merge_patch(plan, failed) for plan in read_example()]
    generator, outcomes = random.Random(1), set()
    for _ in range(300):
        try:
            plans.parse_plans(json.dumps(_corrupt({"kind": "List", "items": items}, generator)))
            outcomes.add("parsed")
        except ParseError:
            outcomes.add("refused")
    assert outcomes == {"parsed", "refused"}


@pytest.mark.parametrize(
    ("plan", "drain", "is_blocked"),
    [
        ("rke2-servers", {}, True),
        ("rke2-servers", {"disableEviction": True}, False),
        ("rke2-agents", {}, False),
    ],
)
def test_a_budget_counts_only_on_the_nodes_from_which_a_plan_evicts(lab, plan, drain, is_blocked):
    apply_example(lab)
    patch = {"spec": {"drain": drain}}
    # The budget covers CoreDNS, which runs only on servers here.
    lab.apply(fault("drain-forbidden"))
    lab.apply(lambda world: world.objects.merge("Plan", "system-upgrade", plan, patch))
    findings = lab.build_context("before.budgets").evaluate(preflight.check_budgets)
    assert any("allows zero disruptions" in finding for finding in findings) is is_blocked


def test_a_plan_need_not_tolerate_the_taints_of_skipped_nodes(lab):
    apply_example(lab, {"spec": {"tolerations": None}})
    assert "does not tolerate" in check_release(lab, AGENT)
    lab.roll.skip_nodes({node.name: "away" for node in lab.cluster.control_planes})
    assert not check_release(lab, AGENT)
