"""Tests that W-2 fails for a pod of the platform that does not return, and warns for others."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.components.workers.lost_pods import check_pods_returned
from selftests.components.texts import items, pod_object
from selftests.components.world import wetopi

NODE = "rke-platform02"


def build_pod(namespace, *, ready=True, is_owned=True, phase="Running"):
    pod = pod_object("web", NODE, namespace, phase=phase)
    if is_owned:
        owner = {"kind": "DaemonSet", "name": "web", "uid": namespace, "controller": True}
        pod["metadata"]["ownerReferences"] = [owner]
    pod["status"]["containerStatuses"][0]["ready"] = ready
    return pod


def list_levels(before, after, platform=None):
    cluster = replace(wetopi(), platform_namespaces=platform)
    lists = (parse_selected_pods(items(pods)).pods for pods in (before, after))
    return [finding.level for finding in check_pods_returned(*lists, cluster.node(NODE), cluster)]


@pytest.mark.parametrize(
    ("namespace", "platform", "level"),
    [
        ("kube-system", None, "FAIL"),
        ("argocd", None, "FAIL"),
        ("platform", None, "FAIL"),
        ("longhorn-system", None, "FAIL"),
        ("shop", None, "WARN"),
        ("own-db", ("own-*",), "FAIL"),
        ("kube-system", ("own-*",), "FAIL"),
        ("monitoring", ("own-*",), "WARN"),
    ],
)
def test_only_a_pod_of_the_platform_fails(namespace, platform, level):
    before = [build_pod(namespace)]
    assert list_levels(before, [build_pod(namespace, ready=False)], platform) == [level]
    assert list_levels(before, before, platform) == []


def test_a_failure_does_not_hide_a_tenants_pod():
    before, after = (
        [build_pod(namespace, ready=ready) for namespace in ("shop", "kube-system")]
        for ready in (True, False)
    )
    assert list_levels(before, after) == ["FAIL", "WARN"]


@pytest.mark.parametrize(("phase", "level"), [("Running", "FAIL"), ("Failed", "WARN")])
def test_a_pod_that_nothing_owns_fails_only_if_it_could_return(phase, level):
    before = build_pod("kube-system", is_owned=False)
    after = build_pod("kube-system", is_owned=False, ready=False, phase=phase)
    assert list_levels([before], [after]) == [level]
