"""Tests that every fault can be applied at every phase and rejects invalid parameters."""

import inspect
from annotationlib import Format

import pytest

from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.faults.registry import FaultError
from selftests.lab.world import world_at

SAMPLES: dict[str, object] = {
    "node": "rke-cp02",
    "nodes": ["rke-cp02"],
    "host": "rke-cp02",
    "tool": "ip",
    "command": "member list",
    "seconds": 30,
    "bytes": 100_000,
    "names": ["127.0.0.1"],
    "peers": ["10.72.0.21"],
    "priority": 120,
    "count": 2,
    "key": "cni",
    "text": "cni: canal",
    "content": "always-well",
    "label": "k8s-app=cilium",
    "source": "rke-cp01",
    "target": "rke-cp02",
    "image": "nginx",
    "hypervisor": "ns3243421",
}


@pytest.mark.thorough
@pytest.mark.parametrize("name", sorted(FAULTS))
def test_a_fault_has_a_one_line_summary_and_applies_at_every_phase(name):
    fault = FAULTS[name]
    assert "\n" not in fault.summary
    assert not fault.summary.endswith(".")
    assert fault.parameter_usage
    _, *parameters = inspect.signature(
        fault.function, annotation_format=Format.STRING
    ).parameters.values()
    if name == "rancher-agent-stopped":
        with pytest.raises(FaultError, match="this cluster has no Rancher system agent"):
            world_at("g", name)
    elif all(parameter.name in SAMPLES for parameter in parameters):
        arguments = {
            parameter.name: SAMPLES[parameter.name]
            for parameter in parameters
            if parameter.default is parameter.empty
        }
        for phase in "0bcg":
            world_at(phase, (name, arguments or None))


@pytest.mark.parametrize(
    ("name", "arguments", "message"),
    [
        ("vip-nowhere", {"node": "x"}, "`vip-nowhere` has no parameter `node`: no parameters"),
        ("vip-nowhere", "x", "`vip-nowhere` takes no parameters"),
        ("etcd-member-down", None, "`etcd-member-down` needs `node`: {node}"),
        ("etcd-member-down", 3, "`node` must be text, not `3`"),
        ("etcd-member-down", "rke-cp09", "no host `rke-cp09` in this lab"),
        ("vip-held-by", "rke-cp01", "`nodes` must be a list of names, not `rke-cp01`"),
        ("clock-skew", {"host": "rke-cp01", "seconds": True}, "`seconds` must be a number"),
        ("link-cut", {"where": "moon"}, "`where` is bastion or node, not `moon`"),
        ("command-hangs", {"command": "("}, "not a regular expression"),
        ("etcd-alarm", "FULL", "NOSPACE or CORRUPT"),
        ("reviewed-file", {"path": "../notes", "text": ""}, "inside the repository"),
        ("config-on-servers", "[", "is not YAML"),
        ("gateway-ruleset", "table: {}", "must contain a list"),
    ],
)
def test_invalid_parameters_are_reported(name, arguments, message):
    with pytest.raises(FaultError) as caught:
        world_at("c", (name, arguments))
    assert message in str(caught.value)
