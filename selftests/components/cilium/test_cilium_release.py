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
        ([{"status": "failed"}], "FAIL", "is `failed`"),
        ([{"status": "pending-install"}], "FAIL", "is `pending-install`"),
        ([{"status": "Deployed"}], "FAIL", "is `Deployed`"),
        ([{"status": "uninstalled"}], "FAIL", "is `uninstalled`"),
        ([{"chart": "cilium-1.20.10"}], "FAIL", "chart `cilium-1.20.10`, expected cilium-1.20.1"),
        ([{"chart": "cilium-1.20.1-rc.0"}], "FAIL", "expected cilium-1.20.1"),
        ([{"chart": "other-1.20.1"}], "FAIL", "expected cilium-1.20.1"),
        ([{"name": "network"}], "FAIL", "expected kube-system/cilium"),
        ([{"namespace": "default"}], "FAIL", "expected kube-system/cilium"),
        ([{}, {"namespace": "default"}], "FAIL", "2 releases of Cilium"),
        ([], "FAIL", "Helm has no release of Cilium"),
        ([{"name": "x", "chart": "cilium-cli-1"}], "FAIL", "Helm has no release of Cilium"),
    ],
)
def test_release(world, releases, verdict, message):
    world.releases(*releases)
    expect(world, "E.7", verdict, message)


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
