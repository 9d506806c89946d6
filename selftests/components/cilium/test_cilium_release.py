"""Tests of E.7, which checks Cilium's Helm release and configuration."""

from dataclasses import replace

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.installed import LIST, OPS
from selftests.components.world import Reply


@pytest.mark.parametrize(
    ("releases", "verdict", "message"),
    [
        ([{}], "PASS", ""),
        ([{}, {"name": "rke2-coredns", "chart": "rke2-coredns-1"}], "PASS", ""),
        ([{"status": "failed", "chart": "cilium-1.20.2"}], "FAIL", "expected cilium-1.20.1"),
        ([{}, {"namespace": "default", "status": "uninstalled"}], "PASS", ""),
        ([{"status": "pending-install"}], "FAIL", "is `pending-install`"),
        ([{"status": "Deployed"}], "FAIL", "is `Deployed`"),
        ([{"status": "uninstalled"}], "FAIL", "is `uninstalled`"),
        ([{"chart": "cilium-1.20.10"}], "FAIL", "chart `cilium-1.20.10`, expected cilium-1.20.1"),
        ([{"chart": "cilium-1.20.1-rc.0"}], "FAIL", "expected cilium-1.20.1"),
        ([{"chart": "other-1.20.1"}], "FAIL", "expected cilium-1.20.1"),
        ([{"name": "network"}], "FAIL", "expected kube-system/cilium"),
        ([{"namespace": "default"}], "FAIL", "expected kube-system/cilium"),
        ([{}, {"namespace": "default"}], "FAIL", "2 releases of Cilium"),
    ],
)
def test_release(world, releases, verdict, message):
    world.releases(*releases)
    expect(world, "E.7", verdict, message)


def test_another_chart_names_the_phases_that_test_it(world):
    world.releases({"chart": "cilium-1.20.2"})
    expect(world, "E.7", "FAIL", "then run phases E and D2 again")


@pytest.mark.parametrize(
    "reply",
    [
        Reply("NAME\tNAMESPACE\n"),
        Reply(""),
        Reply("null"),
        Reply('[{"name": "cilium"}]'),
        Reply(stderr="Error: Kubernetes cluster unreachable: EOF\n", rc=1),
        Reply(stderr="bash: /home/ubuntu/bin/helm: No such file or directory\n", rc=127),
        Reply(silent="ops01: no answer"),
    ],
)
def test_unusable_helm_output_is_inconclusive(world, reply):
    world.say(OPS, LIST, reply)
    expect(world, "E.7", "UNKNOWN")
    world.config = None
    expect(world, "E.7", "FAIL")


@pytest.mark.parametrize(
    ("key", "value", "verdict"),
    [
        ("routing-mode", "native", "FAIL"),
        ("routing-mode", None, "FAIL"),
        ("tunnel-protocol", "geneve", "FAIL"),
        ("tunnel-protocol", "VXLAN", "FAIL"),
        ("kube-proxy-replacement", "true", "FAIL"),
        ("kube-proxy-replacement", "partial", "FAIL"),
        ("enable-hubble", "false", "FAIL"),
        ("enable-hubble", None, "FAIL"),
        ("cluster-pool-ipv4-cidr", "10.0.0.0/8", "FAIL"),
        ("cluster-pool-ipv4-cidr", "10.64.0.0/140", "FAIL"),
        ("cluster-pool-ipv4-cidr", "10.64.0.0/14 10.96.0.0/16", "FAIL"),
        ("cluster-pool-ipv4-cidr", None, "FAIL"),
        ("cluster-pool-ipv4-cidr", " 10.64.0.0/14\n", "PASS"),
        ("cluster-pool-ipv4-cidr", "10.64.0.0/16", "PASS"),
        ("cluster-pool-ipv4-cidr", "10.64.0.0/22 10.65.0.0/23", "PASS"),
        ("cluster-pool-ipv4-cidr", "10.64.0.0/22", "FAIL"),
        ("debug", "true", "PASS"),
    ],
)
def test_config(world, key, value, verdict):
    assert world.config is not None
    world.config.pop(key, None)
    if value is not None:
        world.config[key] = value
    outcome = expect(world, "E.7", verdict)
    if verdict == "FAIL":
        assert key in outcome.text
        assert value is not None or "not set" in outcome.text


def test_a_missing_config_map_fails(world):
    world.config = None
    expect(world, "E.7", "FAIL", "ConfigMap kube-system/cilium-config does not exist")


def test_without_a_pinned_chart_it_is_unknown(world):
    world.cluster = replace(world.cluster, versions={})
    expect(world, "E.7", "UNKNOWN", "pins no version of cilium")


@pytest.mark.parametrize(("mode", "verdict"), [("kubernetes", "PASS"), ("cluster-pool", "FAIL")])
def test_the_pool_matters_only_if_cilium_uses_it(world, mode, verdict):
    world.config |= {"ipam": mode, "cluster-pool-ipv4-cidr": "10.0.0.0/8"}
    expect(world, "E.7", verdict)


def set_agent_image(world, image):
    world.pod("cilium-0")["spec"]["containers"] = [{"name": "cilium-agent", "image": image}]


@pytest.mark.parametrize(
    "releases", [[], [{"status": "failed"}], [{"name": "x", "chart": "cilium-cli-1"}]]
)
class TestWithoutDeployedRelease:
    @pytest.fixture(autouse=True)
    def _install(self, world, releases):
        world.releases(*releases)
        set_agent_image(world, "quay.io/cilium/cilium:v1.20.1")

    def test_working_agents_pass_with_a_warning(self, world):
        (warning,) = expect(world, "E.7", "PASS").facts["remarks"]
        assert "release" in warning

    def test_agents_of_another_version_fail(self, world):
        set_agent_image(world, "quay.io/cilium/cilium:v1.19.0")
        expect(world, "E.7", "FAIL", "1.19.0")

    def test_agents_without_a_version_are_inconclusive(self, world):
        set_agent_image(world, "quay.io/cilium/cilium:latest")
        expect(world, "E.7", "UNKNOWN", "no agent shows its version")

    def test_unavailable_agents_fail(self, world):
        world.daemonsets[0]["status"] = {"desiredNumberScheduled": 6, "updatedNumberScheduled": 6}
        expect(world, "E.7", "FAIL", "not all of its agents are available")

    def test_a_missing_daemonset_fails(self, world):
        world.daemonsets.clear()
        expect(world, "E.7", "FAIL", "no deployed release")


def test_overlapping_pools_are_counted_once(world):
    world.config["cluster-pool-ipv4-cidr"] = "10.64.0.0/22 10.64.2.0/23"
    expect(world, "E.7", "FAIL", "expected room for a /24 on each of 6 nodes")


@pytest.mark.parametrize(
    ("pool", "outside"),
    [("10.64.0.0/16", ""), ("10.64.0.0/16 10.65.0.0/16", ""), ("10.65.0.0/16", "10.64.0.0/24 of")],
)
def test_a_smaller_pool_warns_if_it_lacks_the_range_of_a_node(world, pool, outside):
    world.config["cluster-pool-ipv4-cidr"] = pool
    warnings = expect(world, "E.7", "PASS").facts.get("remarks", [])
    assert [outside in warning for warning in warnings] == [True] * bool(outside)
