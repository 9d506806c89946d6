"""Tests of E.1, which checks for kube-proxy before Cilium and for other CNIs."""

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from selftests.components.cilium.verdicts import expect
from selftests.components.gate_runner import run_gate
from selftests.components.installed import build_cilium_world

EARLIER = {"E.1": Verdict.PASS, "F6-2R": Verdict.PASS}
BEFORE = {"F6-2R": Verdict.PASS}


def not_installed():
    world = build_cilium_world()
    world.daemonsets.clear()
    world.remove("cilium")
    return world


@pytest.mark.parametrize(
    ("name", "image"),
    [
        ("rke2-canal", "x"),
        ("canal", "x"),
        ("calico-node", "x"),
        ("kube-flannel-ds", "x"),
        ("kube-flannel", "x"),
        ("weave-net", "x"),
        ("antrea-agent", "x"),
        ("kube-router", "x"),
        ("ovnkube-node", "x"),
        ("kindnet", "x"),
        ("network", "rancher/hardened-calico:v3.30.2"),
        ("network", "docker.io/calico/node:v3.30.2"),
        ("network", "registry.local:5000/rancher/hardened-flannel:v0.27.4"),
        ("network", "ghcr.io/flannel-io/flannel@sha256:00"),
        ("network", "weaveworks/weave-kube:2.8.1"),
    ],
)
@pytest.mark.parametrize("has_cilium", [True, False])
def test_another_cni_fails_with_or_without_cilium(name, image, has_cilium):
    world = build_cilium_world() if has_cilium else not_installed()
    world.daemonset(name, image, namespace="elsewhere")
    outcome = expect(world, "E.1", "FAIL", f"elsewhere/{name}", standing=EARLIER)
    assert outcome.waited == 0.0


@pytest.mark.parametrize(
    ("name", "image"),
    [
        ("cilium-node-init", "quay.io/cilium/startup-script:1"),
        ("rke2-multus", "rancher/hardened-multus-cni:v4.2.2"),
        ("scope-agent", "weaveworks/scope:1.13"),
        ("weave-scope-agent", "weaveworks/scope:1.13"),
        ("node-exporter", "quay.io/prometheus/node-exporter:v1"),
        ("calicoctl2", "busybox:calico"),
        ("network", "calico.example.org/busybox:1"),
        ("network", "calico:5000/busybox:flannel"),
    ],
)
def test_a_similar_name_is_not_another_cni(world, name, image):
    world.daemonset(name, image)
    expect(world, "E.1", "PASS", standing=EARLIER)


def test_a_cluster_without_daemonsets_passes():
    outcome = expect(not_installed(), "E.1", "PASS")
    assert outcome.facts["before Cilium"] == "measured: Cilium is not installed"


def test_before_cilium_kube_proxy_must_run_on_each_control_plane():
    world = not_installed()
    world.remove("kube-proxy-rke-cp02")
    expect(world, "E.1", "FAIL", "no pod on rke-cp02")
    world = not_installed()
    world.remove("kube-proxy-rke-platform02")
    expect(world, "E.1", "PASS")
    world = not_installed()
    world.pod("kube-proxy-rke-cp03")["status"]["containerStatuses"][0]["ready"] = False
    expect(world, "E.1", "FAIL")


def test_a_mirror_pod_that_is_late_is_waited_for():
    world = not_installed()
    missing = world.pod("kube-proxy-rke-cp02")
    world.pods.remove(missing)
    world.later(20, lambda: world.pods.append(missing))
    outcome = expect(world, "E.1", "PASS")
    assert 20 <= outcome.waited <= 40


@pytest.mark.parametrize("verdict", list(Verdict))
def test_once_installed_only_an_earlier_pass_counts(world, verdict):
    """An attested verdict never turns into a PASS in a later run."""
    world.remove("kube-proxy-rke-cp02")
    outcome = run_gate(world, "E.1", standing={"E.1": verdict, "F6-2R": Verdict.PASS})
    assert outcome.verdict == ("PASS" if verdict is Verdict.PASS else "FAIL")


def test_once_installed_a_pass_of_the_previous_gate_counts():
    outcome = expect(build_cilium_world(), "E.1", "PASS", standing=BEFORE)
    assert "at F6-2R there was no CNI" in outcome.facts["before Cilium"]


def test_once_installed_and_never_measured_is_unknown():
    expect(
        build_cilium_world(),
        "E.1",
        "UNKNOWN",
        "Cilium is installed already",
        "the gate was not attested",
    )


def test_an_agent_pod_alone_counts_as_installed(world):
    world.daemonsets.clear()
    expect(world, "E.1", "UNKNOWN")


@pytest.mark.parametrize("name", ["aws-node-termination-handler", "calico-exporter"])
def test_a_name_that_only_contains_that_of_a_cni_is_a_warning(world, name):
    world.daemonset(name, "busybox")
    (warning,) = expect(world, "E.1", "PASS", standing=EARLIER).facts["remarks"]
    assert name in warning
