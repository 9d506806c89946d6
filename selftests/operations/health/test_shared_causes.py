"""A cause that affects many workloads or nodes is reported as one problem."""

import pytest

from rke2_acceptance.records.report.problems import group_by_cause
from selftests.operations.health.cluster_changes import (
    WORKER,
    api_answers,
    condition,
    controller,
    owned_by,
    pod,
    put,
    waiting,
)
from selftests.operations.health.harness import fault

EXPIRED_TOKEN = (
    "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for "
    'sandbox "3ef6f72e": plugin type="calico" failed (add): error getting ClusterInformation: '
    "connection is unauthorized: Unauthorized"
)


def stuck_pod(name, message=EXPIRED_TOKEN, node=WORKER, **involved):
    return (
        pod(
            f"shop/{name}-1",
            waiting("ContainerCreating"),
            not_ready_since="now-1h",
            metadata=owned_by("ReplicaSet", f"{name}-abc"),
            spec={"nodeName": node},
            phase="Pending",
        ),
        put(
            "Event",
            f"shop/{name}-1.a",
            type="Warning",
            reason="FailedCreatePodSandBox",
            message=message,
            involvedObject={"kind": "Pod", "namespace": "shop", "name": f"{name}-1", **involved},
        ),
    )


def find_problems(lab, checks, *changes, **options):
    results = lab.run_all(checks, *changes, **options)
    return group_by_cause(finding for result in results.values() for finding in result.findings)


@pytest.mark.parametrize("platform", [None, ()])
def test_an_expired_cni_token_is_one_failure_with_its_event(lab, platform):
    deployment = controller("Deployment", availableReplicas=2, **condition("Progressing", "False"))
    changes = (*stuck_pod("web"), *stuck_pod("cart", node="rke-platform01"), deployment)
    (problem,) = find_problems(lab, ["H17", "H30"], *changes, platform_namespaces=platform)
    assert (problem.main.code, problem.main.level) == ("H17.sandbox", "FAIL")
    assert "connection is unauthorized" in problem.main.details[0]
    assert problem.main.fix[1].startswith("kubectl -n kube-system delete pod cilium-")
    assert len(problem.symptoms) == 3


@pytest.mark.parametrize(
    "changes",
    [
        stuck_pod("web", 'failed to pull image "pause": 401 Unauthorized'),
        stuck_pod("web", uid="an earlier pod"),
        (*stuck_pod("web"), api_answers("/events", "no", 403)),
    ],
    ids=["registry", "earlier pod", "unreadable events"],
)
def test_a_stuck_pod_is_not_blamed_on_the_cni_without_evidence(lab, changes):
    assert lab.run("H17", *changes).levels == {"H17.not-ready shop/web": "FAIL"}


@pytest.mark.thorough
def test_missing_sudo_on_several_nodes_is_one_problem(lab):
    nodes = {WORKER, "rke-platform01", "rke-cp03"}
    changes = [fault("sudo-denied", host=node) for node in nodes]
    problem, *others = find_problems(lab, ["H1", "H3"], *changes)
    assert others == []
    assert {finding.where for finding in problem.findings} == nodes
