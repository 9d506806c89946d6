"""The state of pod traffic: observed flows, hubble-relay, and the connectivity test's cases.

The names of tests and scenarios come from cilium-cli v0.20 (cilium/cilium,
cilium-cli/connectivity).
"""

from collections import Counter, deque
from dataclasses import dataclass, field
from datetime import UTC, datetime

from rke2_acceptance.lab.api.objects import KubeObject

# This is hubble.eventBufferCapacity, the number of events that an agent retains.
FLOW_BUFFER_CAPACITY = 4095

_IN_CLUSTER_SCENARIOS = ("pod-to-pod", "client-to-client", "pod-to-service")
_HOST_AND_WORLD_SCENARIOS = (
    "pod-to-hostport",
    "pod-to-world",
    "pod-to-host",
    "host-to-pod",
    "pod-to-cidr",
)
# The tests in order, with their scenarios. A test without scenarios does not apply to this cluster.
CONNECTIVITY_TESTS: dict[str, tuple[str, ...]] = {
    "no-policies": (*_IN_CLUSTER_SCENARIOS, *_HOST_AND_WORLD_SCENARIOS),
    "no-policies-from-outside": (),
    "no-policies-extra": ("pod-to-remote-nodeport", "pod-to-local-nodeport"),
    "allow-all-except-world": (*_IN_CLUSTER_SCENARIOS, "pod-to-host"),
    "client-ingress": ("client-to-client",),
    "client-ingress-knp": ("client-to-client",),
    "all-ingress-deny": ("pod-to-pod", "pod-to-cidr"),
    "all-egress-deny": ("pod-to-pod", "pod-to-cidr"),
    "cluster-entity": ("pod-to-pod",),
    "cluster-entity-multi-cluster": (),
    "host-entity-egress": ("pod-to-host",),
    **dict.fromkeys(("echo-ingress", "echo-ingress-knp", "client-egress"), ("pod-to-pod",)),
    "to-entities-world": ("pod-to-world",),
    "to-cidr-external": ("pod-to-cidr",),
    "echo-ingress-from-other-client-deny": ("pod-to-pod", "client-to-client"),
    "client-egress-to-echo-deny": ("pod-to-pod", "client-to-client"),
    "health": ("cilium-health",),
    **dict.fromkeys(("north-south-loadbalancing", "pod-to-pod-encryption", "egress-gateway"), ()),
    "echo-ingress-l7": ("pod-to-pod-with-endpoints",),
    "client-egress-l7": ("pod-to-pod", "pod-to-world"),
    "dns-only": ("pod-to-pod", "pod-to-world"),
    "to-fqdns": ("pod-to-world", "pod-to-world-2"),
    "bgp-control-plane": (),
    "host-firewall-ingress": (),
    "no-unexpected-packet-drops": ("no-unexpected-packet-drops",),
    "check-log-errors": ("no-errors-in-logs",),
}
# With `--test-concurrency`, these run in the first namespace after all other tests have ended.
SEQUENTIAL_TESTS = ("host-firewall-ingress", "no-unexpected-packet-drops", "check-log-errors")


@dataclass(frozen=True, slots=True)
class FlowEvent:
    """One TCP packet with the agent's verdict and the two pods as they were at that time."""

    timestamp: datetime
    # None stands for the node itself.
    source: KubeObject | None
    destination: KubeObject
    verdict: str  # `FORWARDED` or `DROPPED`
    # This is `POLICY_DENIED` for a dropped packet.
    reason: str
    port: int


@dataclass(slots=True)
class FlowState:
    """The recorded flows and Hubble's faults. `hubble` computes the background traffic."""

    events: deque[FlowEvent] = field(default_factory=lambda: deque(maxlen=FLOW_BUFFER_CAPACITY))
    # The ports on the bastion that are forwarded to the relay.
    forwarded_ports: set[int] = field(default_factory=set)
    # If this is set, port forwarding fails with this message.
    port_forward_error: str = ""
    # The nodes that the relay cannot connect to.
    unavailable_nodes: set[str] = field(default_factory=set)
    # The time at which the agents stopped counting flows.
    frozen_since: datetime | None = None
    # Whether the agents retain no flows.
    empty: bool = False
    # The number of packets that each node's agent has dropped for a reason other than a policy.
    unexpected_drops: Counter[str] = field(default_factory=Counter)

    def record(
        self,
        source: KubeObject,
        destination: KubeObject,
        verdict: str,
        reason: str = "",
        *,
        port: int = 80,
    ) -> None:
        """Record a packet from one pod to another, unless the flows are frozen."""
        if self.frozen_since is None:
            now = datetime.now(UTC)
            self.events.append(FlowEvent(now, source, destination, verdict, reason, port))


@dataclass(slots=True)
class ConnectivityFaults:
    """The effects of the `connectivity-*` faults on later runs of the test."""

    failing_tests: set[str] = field(default_factory=set)
    skipped_tests: set[str] = field(default_factory=set)
    # These scenarios are skipped in every test.
    skipped_scenarios: set[str] = field(default_factory=set)
    # The name `*` filters out every test.
    filtered_tests: set[str] = field(default_factory=set)
    is_single_node: bool = False
    hanging_test: str = ""
    killed_in_test: str = ""
    ignores_verbose: bool = False
    # Whether the report has the format of a much older release.
    uses_old_report_format: bool = False
    # Whether one action fails at first and passes when it is retried.
    retries_one_action: bool = False
    # Whether an agent restarts while the tests run.
    restarts_agent: bool = False

    def get_skip_reason(self, test: str, *, is_single_node: bool) -> str:
        """Return the reason why the test is skipped, or an empty string if it runs."""
        if self.filtered_tests & {"*", test}:
            return "skipped by user"
        not_applicable = not CONNECTIVITY_TESTS[test] or (
            is_single_node and test == "no-policies-extra"
        )
        return "skipped by condition" if not_applicable or test in self.skipped_tests else ""
