"""Without a login to Ceph, a person attests for F2.d that the deleted volume's image is gone."""

import re
from dataclasses import replace

import pytest
import yaml

from rke2_acceptance.common.findings.attestations import Attestation, AttestationRequest
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.csi.volume_lifecycle import VolumeLifecycle
from rke2_acceptance.components.ceph.csi.volumes import Volume, build_attestation_request
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.describe import ATTESTATION_FACT
from rke2_acceptance.records.applylog.legacy_text import list_observations
from rke2_acceptance.records.applylog.state.attestation_requests import REQUEST_FACT
from rke2_acceptance.records.applylog.state.log_state import LogExcerpt, LogState
from rke2_acceptance.session.order import attesting, withdrawals
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.records import serialize_findings
from selftests.components.ceph.ceph import CephApi, cluster_with_rbd_host
from selftests.components.ceph.volume_steps import (
    delete_claim,
    provision_claim,
)
from selftests.components.world import wetopi
from selftests.drills.killed import lab_and_runners
from selftests.records.applylog.log_builder import AT, OTHER_IDENTITY, LogBuilder

GATE = get_gate("F2.d")
VOLUME_GATES = ("F2.bound", "F2.b", "F2.c", "F2.d", "F2.e")
FIRST = AttestationRequest("csi-vol-1", "pool a", ("list the pool",))
SECOND = replace(FIRST, subject="csi-vol-2")
IN_OTHER_POOL = replace(SECOND, scope="pool b")
STATEMENT = Attestation("F2.d", "neither list has csi-vol-1.", "Ada", "2026-11-30T03:04:05Z")


def build_log(*events):
    """Return a log with these requests, attestations and other verdicts of F2.d."""
    builder = LogBuilder().bind()
    for event in events:
        if isinstance(event, AttestationRequest):
            builder.decide("F2.d", "UNKNOWN", **{REQUEST_FACT: event.to_log_fields()})
        elif isinstance(event, Attestation):
            facts = {REQUEST_FACT: FIRST.to_log_fields(), ATTESTATION_FACT: event.to_log_fields()}
            builder.decide("F2.d", "ATTESTED", **facts)
        elif event == "withdrawal":
            builder.decide("F2.d", "UNKNOWN", identity=None, withdrawn={"name": "Ada"})
        elif event == "restore":
            builder.restore()
        elif event == "other cluster":
            builder.bind(OTHER_IDENTITY)
        else:
            builder.decide("F2.d", event)
    # As in a long log, all but the last line are kept only if they still matter.
    log = LogState(LogExcerpt(max_recent_lines=1))
    for line in builder.decide("C.2").lines:
        log.add_line(line)
    return log


def withdraw_statement(log):
    """Return the facts that the withdrawal of F2.d's attestation records."""
    attempt = GateAttempt(GATE, None, GATE.id, AT)
    with pytest.raises(InconclusiveError, match="withdrew"):
        withdrawals.withdraw(attempt, STATEMENT, attesting.missing_statement_error(GATE), log)
    return attempt.facts


def test_a_withdrawal_keeps_the_measurement_unless_a_restore_has_ended_it():
    assert REQUEST_FACT in withdraw_statement(build_log(FIRST, STATEMENT))
    assert REQUEST_FACT not in withdraw_statement(build_log(FIRST, STATEMENT, "restore"))


@pytest.mark.parametrize("events", [[FIRST], [FIRST, SECOND], [FIRST, "BLOCKED"], ["FAIL", FIRST]])
def test_an_image_that_a_run_has_printed_can_be_attested(events):
    log = build_log(*events)
    attesting.require_requests_answered({"F2.d": STATEMENT.text}, {"F2.d"}, log)
    assert attesting.require_answer(GATE, SECOND, STATEMENT, log) == STATEMENT


@pytest.mark.parametrize(
    ("events", "message"),
    [
        ([], "has no valid result"),
        ([FIRST, "FAIL"], "is FAIL"),
        ([FIRST, "UNKNOWN"], "is UNKNOWN"),
        ([FIRST, "PASS"], "is PASS"),
        ([FIRST, "restore"], "has no valid result"),
        ([FIRST, "other cluster"], "has no valid result"),
        ([SECOND], "must quote csi-vol-2"),
        ([FIRST, "FAIL", SECOND], "must quote csi-vol-2"),
        ([FIRST, IN_OTHER_POOL], "must quote csi-vol-2"),
        ([replace(FIRST, subject="csi-vol")], "must quote csi-vol"),
    ],
)
def test_any_other_attestation_is_refused(events, message):
    with pytest.raises(pytest.UsageError, match=message):
        attesting.require_requests_answered({"F2.d": STATEMENT.text}, {"F2.d"}, build_log(*events))


def test_an_attestation_is_refused_if_the_pool_can_be_listed():
    attesting.require_statements_usable({"F2.d": "seen"}, {"F2.d"}, wetopi())
    with pytest.raises(pytest.UsageError, match="is measured"):
        attesting.require_statements_usable({"F2.d": "seen"}, {"F2.d"}, cluster_with_rbd_host())


@pytest.mark.parametrize("event", ["UNKNOWN", "BLOCKED", "restore", IN_OTHER_POOL])
def test_an_attestation_stands_for_the_same_pool(event):
    log = build_log(FIRST, STATEMENT, event)
    assert attesting.require_answer(GATE, SECOND, None, log) == STATEMENT


@pytest.mark.parametrize(
    ("events", "measured"),
    [(["FAIL"], SECOND), (["other cluster"], SECOND), ([], IN_OTHER_POOL), ([], None)],
)
def test_an_attestation_stands_for_nothing_else(events, measured):
    with pytest.raises(InconclusiveError):
        attesting.require_answer(GATE, measured, STATEMENT, build_log(FIRST, STATEMENT, *events))


@pytest.mark.parametrize("later", [[], [SECOND], ["UNKNOWN", "restore", SECOND]])
def test_a_withdrawn_attestation_does_not_return(later):
    log = build_log(FIRST, STATEMENT, STATEMENT, "withdrawal", *later)
    with pytest.raises(InconclusiveError):
        attesting.require_answer(GATE, SECOND, None, log)
    assert attesting.require_answer(GATE, SECOND, STATEMENT, log) == STATEMENT


def test_the_request_describes_where_the_image_really_was():
    volume = Volume("pvc-1", "Bound", "", "", "", "", "csi-vol-1", "a", "Delete", False, "fsid")
    variants = [
        volume,
        volume._replace(pool="b"),
        volume._replace(cluster_id="another"),
        volume._replace(cluster_id=""),
        volume._replace(cluster_id="", name="pvc-2"),
        volume._replace(rados_namespace="x y"),
    ]
    requests = [build_attestation_request(variant, wetopi()) for variant in variants]
    assert len({request.scope for request in requests}) == len(variants)
    assert "rbd ls 'a/x y' && rbd trash ls --all 'a/x y'" in requests[-1].instructions


def provision(**faults):
    lifecycle = VolumeLifecycle(CephApi(cluster=wetopi(), **faults).trial("F2.volume"))
    provision_claim(lifecycle)
    return lifecycle


@pytest.mark.parametrize(
    "faults",
    [{"keeps_both": True}, {"reclaim": "Retain"}, {"undeletable": ("persistentvolumeclaims",)}],
)
def test_nothing_can_be_attested_while_the_claim_or_its_volume_remains(faults):
    with pytest.raises(InconclusiveError, match=r"left over|still exists"):
        provision(**faults).delete_claim_without_rbd()


def test_an_acceptance_of_the_missing_host_also_covers_the_request():
    with pytest.raises(InconclusiveError) as accepted:
        delete_claim(provision())
    with pytest.raises(InconclusiveError) as requested:
        attesting.require_answer(GATE, provision().delete_claim_without_rbd(), None, build_log())
    expected = list_observations(serialize_findings(str(accepted.value)))
    assert list_observations(serialize_findings(str(requested.value))) == expected


@pytest.mark.thorough
def test_the_image_is_attested_in_a_later_run_that_creates_nothing(tmp_path):
    with lab_and_runners(tmp_path, phase=Phase.F, nodes=6) as (lab, runners):
        runners.follows_advice = False
        inventory = yaml.safe_load(lab.inventory.read_text())
        del inventory["names"]["rbd_host"]
        inventory["names"]["ceph_secret"] = "ceph-login-2"
        lab.inventory.write_text(yaml.safe_dump(inventory))

        def run(*arguments):
            runners.run(*arguments)
            return [line["verdict"] for line in runners.last_lines("gate")]

        selection = f"--gate={','.join(VOLUME_GATES)}"
        assert run(selection) == ["PASS", "PASS", "PASS", "UNKNOWN", "PASS"]
        (image,) = set(re.findall(r"csi-vol-[\w-]+", runners.ended.screen))
        for text in (runners.ended.screen, "\n".join(runners.status())):
            assert image in text
            assert "rbd ls kubernetes && rbd trash ls --all kubernetes" in text
            assert "--gate=F2.d '--attest=F2.d=TEXT'" in text

        attestation = f"--attest=F2.d=neither list has {image}, secret: ceph-login-2"
        assert run("--gate=F2.d,F2.e", attestation) == ["ATTESTED", "BLOCKED"]
        assert run("--gate=F2.d", attestation, "--with-prerequisites") == ["ATTESTED"]
        assert not list(runners.last_lines("step"))
        assert "F2." not in "\n".join(runners.status())
        assert run(selection) == ["PASS", "PASS", "PASS", "ATTESTED", "PASS"]

        assert run("--gate=F2.d", "--attest=F2.d=not done: the wrong pool") == ["UNKNOWN"]
        assert "--gate=F2.d '--attest=F2.d=TEXT'" in "\n".join(runners.status())
        assert run("--gate=F2.d", attestation) == ["ATTESTED"]
