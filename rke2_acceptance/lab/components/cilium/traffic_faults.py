"""Faults of what passes between pods: the connectivity test, Hubble's flows, NetworkPolicies."""

import math
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from functools import partial

from rke2_acceptance.lab.components.cilium.cilium import CILIUM_CONFIGMAP, SYSTEM_NAMESPACE
from rke2_acceptance.lab.components.cilium.connectivity import CONNECTIVITY_TESTS
from rke2_acceptance.lab.components.fault_helpers import register_simple_fault
from rke2_acceptance.lab.faults.registry import FaultError, fault, require_host
from rke2_acceptance.lab.model.world import World


def _validate_test_names(names: Iterable[str]) -> Iterator[str]:
    for name in names:
        if name not in CONNECTIVITY_TESTS and name != "*":
            raise FaultError(
                f"no connectivity test `{name}` in this lab ({', '.join(CONNECTIVITY_TESTS)})"
            )
        yield name


@fault("connectivity-fails", "these connectivity tests fail")
def inject_connectivity_fails(world: World, tests: list[str]) -> None:
    """The report lists them, rc 1."""
    world.connectivity.failing_tests |= set(_validate_test_names(tests))


@fault("connectivity-skips", "these connectivity tests are skipped by condition")
def inject_connectivity_skips(world: World, tests: list[str]) -> None:
    """A feature that they need is not there."""
    world.connectivity.skipped_tests |= set(_validate_test_names(tests))


@fault("connectivity-without", "these scenarios are left out of every connectivity test")
def inject_skipped_scenarios(world: World, scenarios: list[str]) -> None:
    """Tests pass, and prove less."""
    world.connectivity.skipped_scenarios |= set(scenarios)


@fault("connectivity-filtered", "a filter leaves out these connectivity tests, or all")
def inject_connectivity_filtered(world: World, tests: list[str] | None = None) -> None:
    """All of nothing is successful, rc 0."""
    world.connectivity.filtered_tests |= set(_validate_test_names(tests or ["*"]))


@fault("connectivity-hangs", "the connectivity test never ends, once it is at this test")
def inject_connectivity_hangs(world: World, test: str = "client-egress") -> None:
    """Until somebody ends it."""
    (world.connectivity.hanging_test,) = _validate_test_names([test])


@fault("connectivity-killed", "the connectivity test is killed in mid-run, at this test")
def inject_connectivity_killed(world: World, test: str = "client-egress") -> None:
    """Out of memory."""
    (world.connectivity.killed_in_test,) = _validate_test_names([test])


_register_connectivity_fault = partial(register_simple_fault, "connectivity")
_register_connectivity_fault(
    "connectivity-single-node",
    "the connectivity test takes the cluster for a single node",
    is_single_node=True,
)
_register_connectivity_fault(
    "connectivity-silent", "the connectivity test does not show what it tries", ignores_verbose=True
)
_register_connectivity_fault(
    "connectivity-old",
    "the connectivity test's report has the form of long ago",
    uses_old_report_format=True,
)
_register_connectivity_fault(
    "connectivity-retries",
    "a step of the connectivity test fails at first",
    retries_one_action=True,
)


@fault("hubble-unavailable-node", "hubble-relay cannot connect to the agents of these nodes")
def inject_hubble_unavailable_node(world: World, nodes: list[str]) -> None:
    """`hubble status` ends with rc 0 all the same."""
    world.flows.unavailable_nodes |= {require_host(world, name).name for name in nodes}


@fault("port-forward-refused", "`cilium hubble port-forward` ends at once")
def inject_port_forward_refused(
    world: World, reason: str = "error upgrading connection: pods is forbidden"
) -> None:
    """Nothing is known of Hubble then."""
    world.flows.port_forward_error = reason


@fault("flows-frozen", "the agents see no new flow")
def inject_flows_frozen(world: World) -> None:
    """The relay serves and is connected to every node; its counts stand still."""
    world.flows.frozen_since = datetime.now(UTC)


@fault("policies-late", "NetworkPolicies are enforced only so many seconds after they were made")
def inject_network_policy_delay(world: World, seconds: float = 1.0) -> None:
    """As long as an agent takes to regenerate its endpoints."""
    world.faults.policy_delay = float(seconds)


@fault("policies-ignored", "nobody enforces NetworkPolicies")
def policies_ignored(world: World) -> None:
    """Turn policy enforcement off in Cilium's configuration."""
    world.faults.policy_delay = math.inf
    if world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP):
        world.objects.merge(
            "ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP, {"data": {"enable-policy": "never"}}
        )


register_simple_fault("flows", "flows-empty", "the agents count flows, and keep none", empty=True)
