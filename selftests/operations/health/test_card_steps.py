"""A health card has the steps that fit its suspect, and no effect has a card of its own."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError, Verdict
from rke2_acceptance.operations.health.registry import require_health_check
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.report.health.cards import build_health_cards
from rke2_acceptance.session.examining import Examiner
from selftests.operations.health.harness import fault, reply
from selftests.passed import CONTROL_PLANES
from selftests.records.report.test_two_faults import damage

pytestmark = pytest.mark.thorough

START = "systemctl start keepalived"


@pytest.fixture
def run_checks(lab, tmp_path):
    """Return a function that runs and examines checks, and gives the text of each card."""

    def run(checks, *changes):
        state = SimpleNamespace(ledger=SimpleNamespace(folder=tmp_path, run="1", read=LogState))
        examiner = Examiner(state)

        def check_and_examine(ctx):
            state.cluster, state.client = ctx.cluster, ctx.client
            attempt = SimpleNamespace(gate=SimpleNamespace(id=ctx.check), facts=ctx.facts)
            try:
                require_health_check(ctx)
            except CheckFailedError as error:
                examiner.explain_failure(attempt, error)
                raise

        results = lab._run(dict.fromkeys(checks, check_and_examine), changes)
        records = [
            GateRecord(
                check, None, Verdict(result.verdict), "", datetime.now(UTC), 0.0, facts=result.facts
            )
            for check, result in results.items()
        ]
        return [
            "\n".join([card.headline, *(line for _, lines in card.all_rows for line in lines)])
            for card in build_health_cards(records, LogState())
        ]

    return run


def test_a_keepalived_that_was_stopped_cleanly_gets_its_start(run_checks):
    stopped = [fault("keepalived-stopped", node=name) for name in CONTROL_PLANES[1:]]
    (card,) = run_checks(["H13", "H24"], *stopped)
    assert card.count(START) == 2
    assert "no standby remains" in card


def test_keepalived_is_not_started_before_its_own_configuration_is_right(run_checks):
    faults = [fault("keepalived-stopped", node=name) for name in CONTROL_PLANES[1:]]
    cards = run_checks(["H13", "H24"], *faults, fault("keepalived-vrid", node="rke-cp02"))
    (wrong,) = (card for card in cards if card.startswith("rke-cp02: virtual_router_id"))
    (waiting,) = (card for card in cards if "Do not start keepalived yet" in card)
    assert "re-run the keepalived role" in wrong
    assert cards.index(wrong) < cards.index(waiting)
    assert f"on rke-cp02: sudo {START}" not in "".join(cards)
    assert f"on rke-cp03: sudo {START}" in "".join(cards)


def test_keepalived_is_not_started_before_rke2(run_checks):
    stopped = [fault(name, node="rke-cp02") for name in ("keepalived-stopped", "server-stopped")]
    assert START not in "".join(run_checks(["H13"], *stopped))


def test_a_keepalived_that_rejects_its_configuration_has_one_card(run_checks):
    rejected = reply("rke-cp01", "keepalived -t -f", rc=4, stderr="interface eth0 doesn't exist\n")
    (card,) = run_checks(["H13", "H24"], fault("keepalived-failed", node="rke-cp01"), rejected)
    assert card.startswith("rke-cp01: `keepalived -t` reports")
    assert START not in card


@pytest.mark.parametrize(
    ("second", "has_start"),
    [(damage("rke-cp03"), False), ([{"etcd-member-down": "rke-cp03"}], True)],
)
def test_the_members_are_not_told_to_start_if_each_has_a_suspect(run_checks, second, has_start):
    card, *_ = run_checks(["H10"], {"faults": [*damage("rke-cp02"), *second]})
    assert "is damaged" in card
    assert ("Start the stopped members" in card) is has_start
    assert "If you change a setting" not in card


def test_a_full_disk_is_not_blamed_for_another_member(run_checks):
    faults = [fault("etcd-member-down", node="rke-cp02"), fault("disk-full", host="rke-cp03")]
    (card,) = [card for card in run_checks(["H10", "H11"], *faults) if card.startswith("rke-cp03")]
    assert "rke-cp02" not in card


def crash(label, line):
    return [fault("pods-crash-loop", label=label), fault("pod-log", label=label, text=line)]


@pytest.mark.parametrize(("other", "count"), [("gearbox", 1), ("belt", 2)])
def test_workloads_with_the_same_fatal_line_share_a_card(run_checks, other, count):
    cards = run_checks(
        ["H17"],
        *crash("k8s-app=hubble-relay", "panic: the gearbox is jammed"),
        *crash("app=rke2-metrics-server", f"panic: the {other} is jammed"),
    )
    assert len(cards) == count
    assert "hubble-relay" in "".join(cards)
    assert "metrics-server" in "".join(cards)


def test_a_quoted_address_is_named(run_checks):
    line = "Error: dial tcp 10.72.0.21:6443: connect: no route to host"
    (card,) = run_checks(["H17"], *crash("k8s-app=hubble-ui", line))
    assert "10.72.0.21 is the address of rke-cp01" in card
