"""The catalogue gives every finding code a policy, and rolls follow it in any wording."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.catalog import has_policy, load_catalog, parse_entry
from rke2_acceptance.common.findings.catalog.policy import Policy
from rke2_acceptance.operations.health.policy import merge_findings
from rke2_acceptance.operations.roll_checks.new_failures import CounterWatch
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.session.rolls.procedure import load_procedure
from selftests.operations.health.harness import fault
from selftests.operations.rolls.harness import serve_roll
from selftests.rewording import MISLEADING, reworded_findings

ENTRIES = load_catalog().values()
RESTARTS = Finding("restarted", code="H17.restarts", where="kube-system/dns", occurrences=5)


@pytest.mark.parametrize("policy", [{}, {"policy": None}, {"policy": ["never-acepted"]}])
def test_a_code_without_a_valid_policy_is_refused(policy):
    with pytest.raises(ValueError, match=r"H99\.new .*policy"):
        parse_entry("H99.new", {"meaning": "It is broken.", "repair": "Repair it.", **policy})


def test_every_policy_is_in_use():
    assert {policy for entry in ENTRIES for policy in entry.policy} == set(Policy)


def test_nothing_excuses_what_can_never_be_accepted():
    for entry in ENTRIES:
        if Policy.NEVER_ACCEPTED in entry.policy:
            assert (entry.policy, entry.accepted_with) == ({Policy.NEVER_ACCEPTED}, ())


def test_the_codes_of_a_check_agree_on_its_grace_period():
    for check in CHECKS:
        assert len({has_policy(code, Policy.KEEPS_GRACE_PERIOD) for code in check.codes}) == 1


def test_the_gates_that_share_an_acceptance_exist():
    gates = {
        declared.gate.id for step in load_procedure().steps for declared in step._gates.values()
    }
    assert {gate for entry in ENTRIES for gate in entry.accepted_with} <= gates


def test_further_findings_have_only_the_policies_that_all_codes_of_their_check_have():
    assert has_policy("H32.more", Policy.USER_ACTIVITY)
    assert not has_policy("H17.more", Policy.COUNTER)
    assert not any(has_policy("test_mine.more", policy) for policy in Policy)


def build_context(stored, settle):
    event = SimpleNamespace(data={"facts": {"health_counters": {RESTARTS.id: stored}}})
    limits = SimpleNamespace(roll_settle=settle)
    return SimpleNamespace(saved={}, state=SimpleNamespace(events=[event]), limits=limits)


def test_a_counter_is_judged_by_its_count_and_not_by_its_message():
    roll = build_context(5, settle=3600)
    assert CounterWatch().has_stopped_rising(RESTARTS.copy_with(observed="started again"), roll)
    assert not CounterWatch().has_stopped_rising(RESTARTS.copy_with(occurrences=6), roll)
    (two_pods,) = merge_findings([RESTARTS, RESTARTS.copy_with(occurrences=3)])
    assert not CounterWatch().has_stopped_rising(two_pods, roll)


def test_a_roll_with_a_digest_from_release_0_3_goes_on_after_the_settling_time():
    roll = build_context("9f86d08188", settle=0)
    watch = CounterWatch()
    assert [watch.has_stopped_rising(RESTARTS, roll) for _ in range(2)] == [False, True]
    assert roll.saved == {"health_counters": {RESTARTS.id: 5}}


def test_a_member_s_own_problem_is_not_put_down_to_the_peer_that_it_also_reports():
    own = Finding("is behind", code="H8.member", where="a")
    (merged,) = merge_findings([own, Finding(own, suspects=["b"])])
    assert merged.suspects == ("a", "b")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "change", [fault("etcd-member-down", node="rke-cp02"), fault("etcd-alarm")], ids=str
)
def test_rewording_changes_no_verdict_of_a_roll_s_gates(tmp_path, change):
    with serve_roll(tmp_path) as lab:
        lab.open_roll(RollKind.RESTART)
        lab.record(EventType.RESERVED, "rke-cp02")
        lab.apply(change)

        def run_steps():
            return [
                lab.run_step("before", gates=["before.health"]),
                lab.run_step("next", "rke-cp03"),
                lab.run_step("node", "rke-cp02", gates=["node.health", "node.etcd"]),
            ]

        expected = [result.verdicts for result in run_steps()]
        with reworded_findings():
            results = run_steps()
    assert [result.verdicts for result in results] == expected
    assert MISLEADING in results[-1].failures["node.etcd"]
