"""Faults of pod traffic: the connectivity test, Hubble's flows and NetworkPolicies."""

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
    """Yield each name, raising FaultError if it is neither a known test nor `*`."""
    for name in names:
        if name not in CONNECTIVITY_TESTS and name != "*":
            raise FaultError(
                f"no connectivity test `{name}` in this lab ({', '.join(CONNECTIVITY_TESTS)})"
            )
        yield name


@fault("connectivity-fails", "these connectivity tests fail")
def inject_connectivity_fails(world: World, tests: list[str]) -> None:
    """Make these tests fail, so that the report lists them and the command exits 1."""
    world.connectivity.failing_tests |= set(_validate_test_names(tests))


@fault("connectivity-skips", "these connectivity tests are skipped by condition")
def inject_connectivity_skips(world: World, tests: list[str]) -> None:
    """Skip these tests, as if a feature that they need were missing."""
    world.connectivity.skipped_tests |= set(_validate_test_names(tests))


@fault("connectivity-without", "these scenarios are left out of every connectivity test")
def inject_skipped_scenarios(world: World, scenarios: list[str]) -> None:
    """Skip these scenarios, so that the tests pass but cover less."""
    world.connectivity.skipped_scenarios |= set(scenarios)


@fault("connectivity-filtered", "a filter leaves out these connectivity tests, or all")
def inject_connectivity_filtered(world: World, tests: list[str] | None = None) -> None:
    """Filter out these tests, or all of them. A run without tests still exits 0."""
    world.connectivity.filtered_tests |= set(_validate_test_names(tests or ["*"]))


@fault("connectivity-hangs", "the connectivity test hangs when it reaches this test")
def inject_connectivity_hangs(world: World, test: str = "client-egress") -> None:
    """Make the run hang in this test until it is terminated."""
    (world.connectivity.hanging_test,) = _validate_test_names([test])


@fault("connectivity-killed", "the connectivity test is killed when it reaches this test")
def inject_connectivity_killed(world: World, test: str = "client-egress") -> None:
    """End the run in this test, as if it had been OOM-killed."""
    (world.connectivity.killed_in_test,) = _validate_test_names([test])


_register_connectivity_fault = partial(register_simple_fault, "connectivity")
_register_connectivity_fault(
    "connectivity-single-node",
    "the connectivity test detects a single-node cluster",
    is_single_node=True,
)
_register_connectivity_fault(
    "connectivity-silent",
    "the connectivity test ignores --verbose and does not print its actions",
    ignores_verbose=True,
)
_register_connectivity_fault(
    "connectivity-old",
    "the connectivity test prints its report in an old format",
    uses_old_report_format=True,
)
_register_connectivity_fault(
    "connectivity-retries",
    "an action of the connectivity test fails once and is retried",
    retries_one_action=True,
)


@fault("hubble-unavailable-node", "hubble-relay cannot connect to the agents of these nodes")
def inject_hubble_unavailable_node(world: World, nodes: list[str]) -> None:
    """Disconnect the relay from these nodes. `hubble status` still exits 0."""
    world.flows.unavailable_nodes |= {require_host(world, name).name for name in nodes}


@fault("port-forward-refused", "`cilium hubble port-forward` fails immediately")
def inject_port_forward_refused(
    world: World, reason: str = "error upgrading connection: pods is forbidden"
) -> None:
    """Make port forwarding fail with this reason, so that Hubble cannot be queried."""
    world.flows.port_forward_error = reason


@fault("flows-frozen", "the agents observe no new flows")
def inject_flows_frozen(world: World) -> None:
    """Freeze the flow counters while the relay stays connected to every node."""
    world.flows.frozen_since = datetime.now(UTC)


@fault("policies-late", "NetworkPolicies take effect this many seconds after they are created")
def inject_network_policy_delay(world: World, seconds: float = 1.0) -> None:
    """Delay policy enforcement, as when an agent is slow to regenerate its endpoints."""
    world.faults.policy_delay = float(seconds)


@fault("policies-ignored", "NetworkPolicies are not enforced")
def policies_ignored(world: World) -> None:
    """Turn policy enforcement off in Cilium's configuration."""
    world.faults.policy_delay = math.inf
    if world.objects.peek("ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP):
        world.objects.merge(
            "ConfigMap", SYSTEM_NAMESPACE, CILIUM_CONFIGMAP, {"data": {"enable-policy": "never"}}
        )


register_simple_fault("flows", "flows-empty", "the agents count flows but retain none", empty=True)
