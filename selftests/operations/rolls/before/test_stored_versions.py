"""An upgrade is refused if its chart lacks a version that the snapshot CRDs have stored."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.kube.nodes import ARGUMENTS_ANNOTATION
from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.stored_versions import (
    catch_up_on_stored_versions,
    check_stored_versions,
)
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, NodeStatus, Roll
from rke2_acceptance.records.applylog.health.results import LEFT_OUT, WHOLE_CHECK
from selftests.components.world import wetopi

CHART = "rke2-snapshot-controller-crd"
UNINSTALLS = "v1.33.10+rke2r3"
BOTH = ["v1alpha1", "v1beta1"]


def build_server(name, disabled):
    metadata = {
        "name": name,
        "labels": {"node-role.kubernetes.io/control-plane": "true"},
        "annotations": {ARGUMENTS_ANNOTATION: json.dumps(["server", "--disable", disabled])},
    }
    return {"metadata": metadata}


def build_context(target, stored, *, chart=CHART, disabled=("a", "b"), status=200):
    """Return the context of the gate. `disabled` has a value for each server."""
    lists = {
        "helmcharts": [{"metadata": {"name": chart, "namespace": "kube-system"}}],
        "nodes": [build_server(f"server-{index}", value) for index, value in enumerate(disabled)],
    }

    def answer(request):
        name = request.path.partition("?")[0].rpartition("/")[2]
        if name in lists:
            body = {"kind": "List", "metadata": {}, "items": lists[name]}
            return HttpResponse(request, 200, json.dumps(body).encode(), datetime.now(UTC), 0.0)
        body = {
            "kind": "CustomResourceDefinition",
            "metadata": {"name": name},
            "status": {"storedVersions": stored},
        }
        if status == 404:
            body = {"reason": "NotFound", "details": {"name": name}}
        return HttpResponse(request, status, json.dumps(body).encode(), datetime.now(UTC), 0.0)

    client = SimpleNamespace(send=lambda requests: {item: answer(item) for item in requests})
    state = Roll("test", RollKind.UPGRADE, target, {"server-0": NodeProgress()})
    return RollContext(wetopi(), client, "before.stored-versions", state=state)


def build_next_context(**options):
    """Return the context of `next.addons` in a roll whose `before` did not have the gate."""
    return replace(build_context(UNINSTALLS, BOTH, **options), check="next.addons", acceptable=True)


def check(target, stored, **options):
    """Return the findings and facts of the gate."""
    roll = build_context(target, stored, **options)
    return roll.evaluate(check_stored_versions), roll.facts


@pytest.mark.parametrize(
    ("target", "consequence"),
    [(UNINSTALLS, "deletes every VolumeSnapshot"), ("v1.36.4+rke2r1", "would keep failing")],
)
def test_a_dropped_version_fails_with_the_commands_that_migrate(target, consequence):
    (finding,), _ = check(target, BOTH)
    assert consequence in finding
    assert finding.count("""-p '{"status":{"storedVersions":["v1beta1"]}}'""") == 3
    assert finding.rindex("kubectl replace") < finding.index("kubectl patch")


def test_a_cluster_that_has_only_v1alpha1_needs_a_release_in_between():
    (finding,), _ = check("v1.32.5+rke2r1", ["v1alpha1"])
    assert "v1.31.14+rke2r1" in finding
    assert "kubectl patch" not in finding


@pytest.mark.parametrize("disabled", [(CHART, "a"), ("rke2-snapshot-controller",) * 2])
def test_the_chart_counts_unless_every_server_disables_it(disabled):
    findings, _ = check(UNINSTALLS, BOTH, disabled=disabled)
    assert findings


@pytest.mark.parametrize(
    ("target", "stored", "options"),
    [
        pytest.param("v1.33.9+rke2r1", BOTH, {}, id="the target keeps it"),
        pytest.param(UNINSTALLS, ["v1beta1"], {}, id="migrated"),
        pytest.param(UNINSTALLS, BOTH, {"status": 404}, id="no CRDs"),
        pytest.param(UNINSTALLS, BOTH, {"chart": "rke2-coredns"}, id="no chart"),
        pytest.param(UNINSTALLS, BOTH, {"disabled": (CHART, f"a,{CHART}")}, id="disabled"),
    ],
)
def test_an_upgrade_that_cannot_lose_the_crds_passes(target, stored, options):
    findings, facts = check(target, stored, **options)
    assert not findings
    assert list(facts) == ["observed"]


def test_a_role_that_may_not_read_crds_is_told_so_without_a_warning():
    findings, facts = check(UNINSTALLS, BOTH, status=403)
    assert not findings
    assert list(facts) == [LEFT_OUT]
    assert "may not get customresourcedefinitions" in facts[LEFT_OUT][WHOLE_CHECK]


@pytest.mark.parametrize("accepted", [{}, {"next.addons": "ingress is down"}])
def test_a_roll_of_an_earlier_release_is_stopped_before_its_first_node(accepted):
    roll = build_next_context()
    roll.state.accepted.update(accepted)
    with pytest.raises(CheckFailedError, match="deletes every VolumeSnapshot"):
        catch_up_on_stored_versions(roll)


def test_such_a_roll_can_accept_the_loss_by_name():
    roll = build_next_context()
    roll.state.accepted[f"next.addons={CHART}"] = "there are no snapshots"
    catch_up_on_stored_versions(roll)
    assert "there are no snapshots" in str(roll.facts["remarks"])


def test_such_a_roll_goes_on_without_the_permission_to_read_crds():
    roll = build_next_context(status=403)
    catch_up_on_stored_versions(roll)
    assert list(roll.facts[LEFT_OUT]) == ["the snapshot CRDs"]


@pytest.mark.parametrize("reason", ["before has run the gate", "a server is upgraded"])
def test_next_does_not_check_again_or_too_late(reason):
    roll = build_next_context()
    if reason == "a server is upgraded":
        roll.state.nodes["server-0"] = NodeProgress(status=NodeStatus.PASSED)
    else:
        before = build_context(UNINSTALLS, BOTH)
        assert before.evaluate(check_stored_versions)
        roll.state.facts.update(before.saved)
    catch_up_on_stored_versions(roll)
    assert not roll.facts
