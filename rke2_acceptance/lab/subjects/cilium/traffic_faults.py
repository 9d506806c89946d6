"""Faults of what passes between pods: the connectivity test, Hubble's flows, NetworkPolicies."""

import math
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from functools import partial

from rke2_acceptance.lab.faults.registry import FaultError, fault, host_of
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.cilium.connectivity import SUITE
from rke2_acceptance.lab.subjects.switches import switch


def _known(names: Iterable[str]) -> Iterator[str]:
    for name in names:
        if name not in SUITE and name != "*":
            raise FaultError(f"no connectivity test `{name}` in this lab ({', '.join(SUITE)})")
        yield name


@fault("connectivity-fails", "these connectivity tests fail")
def connectivity_fails(world: World, tests: list[str]) -> None:
    """The report lists them, rc 1."""
    world.connectivity.fails |= set(_known(tests))


@fault("connectivity-skips", "these connectivity tests are skipped by condition")
def connectivity_skips(world: World, tests: list[str]) -> None:
    """A feature that they need is not there."""
    world.connectivity.skips |= set(_known(tests))


@fault("connectivity-without", "these scenarios are left out of every connectivity test")
def connectivity_without(world: World, scenarios: list[str]) -> None:
    """Tests pass, and prove less."""
    world.connectivity.without |= set(scenarios)


@fault("connectivity-filtered", "a filter leaves out these connectivity tests, or all")
def connectivity_filtered(world: World, tests: list[str] | None = None) -> None:
    """All of nothing is successful, rc 0."""
    world.connectivity.filtered |= set(_known(tests or ["*"]))


@fault("connectivity-hangs", "the connectivity test never ends, once it is at this test")
def connectivity_hangs(world: World, test: str = "client-egress") -> None:
    """Until somebody ends it."""
    (world.connectivity.stuck,) = _known([test])


@fault("connectivity-killed", "the connectivity test is killed in mid-run, at this test")
def connectivity_killed(world: World, test: str = "client-egress") -> None:
    """Out of memory."""
    (world.connectivity.dies,) = _known([test])


_test = partial(switch, "connectivity")
_test(
    "connectivity-single-node",
    "the connectivity test takes the cluster for a single node",
    one_node=True,
)
_test("connectivity-silent", "the connectivity test does not show what it tries", silent=True)
_test("connectivity-old", "the connectivity test's report has the form of long ago", old=True)
_test("connectivity-retries", "a step of the connectivity test fails at first", hiccup=True)


@fault("hubble-unavailable-node", "hubble-relay cannot connect to the agents of these nodes")
def hubble_unavailable_node(world: World, nodes: list[str]) -> None:
    """`hubble status` ends with rc 0 all the same."""
    world.flows.apart |= {host_of(world, name).name for name in nodes}


@fault("port-forward-refused", "`cilium hubble port-forward` ends at once")
def port_forward_refused(
    world: World, reason: str = "error upgrading connection: pods is forbidden"
) -> None:
    """Nothing is known of Hubble then."""
    world.flows.refused = reason


@fault("flows-frozen", "the agents see no new flow")
def flows_frozen(world: World) -> None:
    """The relay serves and is connected to every node; its counts stand still."""
    world.flows.frozen = datetime.now(UTC)


@fault("policies-late", "NetworkPolicies are enforced only so many seconds after they were made")
def policies_late(world: World, seconds: float = 1.0) -> None:
    """As long as an agent takes to regenerate its endpoints."""
    world.trouble.policy_delay = float(seconds)


switch("trouble", "policies-ignored", "nobody enforces NetworkPolicies", policy_delay=math.inf)
switch("flows", "flows-empty", "the agents count flows, and keep none", empty=True)
