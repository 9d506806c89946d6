"""E.7 stops for an agent that runs with an old judged setting, and never for a sound one."""

import pytest

from selftests.components.cilium.verdicts import expect
from selftests.components.installed import agent
from selftests.components.world import Reply

AGENT = agent("rke-cp02")
RESTART = "kubectl -n kube-system rollout restart daemonset/cilium"
OVERRIDDEN = {"config-sources": '[{"kind":"config-map"},{"kind":"cilium-node-config"}]'}
NO_DRIFT = Reply('[{"name": "cilium_drift_checker_config_delta"}]')


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("tunnel-protocol", "geneve"),
        ("routing-mode", "native"),
        ("kube-proxy-replacement", "true"),
        ("enable-hubble", "false"),
        # cilium-config no longer has these keys, so the drift metric is 0.
        ("policy-audit-mode", "true"),
        ("enable-policy", "never"),
        ("ipam", "kubernetes"),
    ],
)
def test_an_old_judged_setting_fails_and_names_the_node(world, key, value):
    world.old_settings[AGENT] = {key: value}
    outcome = expect(world, "E.7", "FAIL", "rke-cp02", f"{key} `{value}`", RESTART)
    assert "rke-cp01" not in outcome.text


def test_any_other_old_setting_warns(world):
    world.config["debug"] = "true"
    world.old_settings[AGENT] = {"debug": "false"}
    (warning,) = expect(world, "E.7", "PASS").facts["remarks"]
    assert (warning.where, RESTART in warning) == ("rke-cp02", True)


def test_a_default_that_is_now_spelled_out_does_not_fail(world):
    world.config["policy-audit-mode"] = "false"
    world.old_settings[AGENT] = {"policy-audit-mode": ""}
    expect(world, "E.7", "PASS")


@pytest.mark.parametrize(
    ("override", "verdict"),
    [({"kube-proxy-replacement": "true"}, "PASS"), ({"policy-audit-mode": "true"}, "FAIL")],
)
def test_a_nodes_own_override_only_fails_if_it_disables_policies(world, override, verdict):
    world.old_settings[AGENT] = OVERRIDDEN | override
    world.ends[f"{AGENT} cilium-dbg"] = NO_DRIFT
    outcome = expect(world, "E.7", verdict)
    assert ("CiliumNodeConfig" in outcome.text) == (verdict == "FAIL")
    assert not outcome.facts.get("remarks")


@pytest.mark.parametrize("metric", ["null", NO_DRIFT.stdout.replace("}", ', "value": 1}')])
def test_a_difference_that_may_be_the_nodes_own_override_warns(world, metric):
    world.old_settings[AGENT] = OVERRIDDEN | {"tunnel-protocol": "geneve"}
    world.ends[f"{AGENT} cilium-dbg"] = Reply(metric)
    (warning,) = expect(world, "E.7", "PASS").facts["remarks"]
    assert (warning.where, RESTART in warning) == ("rke-cp02", True)


def test_an_agent_without_the_metric_is_judged_by_its_files(world):
    world.ends[f"{AGENT} cilium-dbg"] = Reply("null\n")
    expect(world, "E.7", "PASS")
    world.old_settings[AGENT] = {"tunnel-protocol": "geneve"}
    expect(world, "E.7", "FAIL")


def test_drift_is_inconclusive_if_the_files_follow_the_configmap(world):
    world.old_settings[AGENT] = {"config-sources": ""}
    expect(world, "E.7", "PASS")
    world.old_settings[AGENT] |= {"cluster-pool-ipv4-cidr": "10.0.0.0/8"}
    expect(world, "E.7", "UNKNOWN", RESTART)


@pytest.mark.parametrize("program", ["grep", "cilium-dbg"])
@pytest.mark.parametrize(
    "reply",
    [
        Reply(),
        Reply(stderr="Error: no socket\n", rc=1),
        Reply('{"kind": "Status", "message": "pods/exec is forbidden"}', rc=403),
        Reply(silent="the stream ended without a status"),
    ],
)
def test_an_agent_that_cannot_be_asked_is_inconclusive(world, program, reply):
    world.ends[f"{AGENT} {program}"] = reply
    expect(world, "E.7", "UNKNOWN")


@pytest.mark.parametrize("key", ["tunnel-protocol", "cluster-pool-ipv4-cidr"])
def test_the_repair_of_a_value_ends_with_the_restart(world, key):
    world.config[key] = "10.0.0.0/8"
    assert expect(world, "E.7", "FAIL", RESTART).text.endswith("rollout status daemonset/cilium")


def test_only_a_node_with_a_wrong_range_loses_its_ciliumnode_and_its_pods(world):
    pod = next(pod for pod in world.pods if pod["metadata"]["name"] == "coredns-2")
    pod["status"] |= {"podIP": "10.0.1.9", "podIPs": [{"ip": "10.0.1.9"}]}
    text = expect(world, "E.6", "FAIL", "kubectl -n kube-system delete pod coredns-2").text
    assert "delete ciliumnodes" not in text
    world.ciliumnodes["rke-cp02"]["spec"]["ipam"]["podCIDRs"] = ["10.0.1.0/24"]
    expect(world, "E.6", "FAIL", "delete ciliumnodes rke-cp02\n", ",spec.nodeName=rke-cp02")
