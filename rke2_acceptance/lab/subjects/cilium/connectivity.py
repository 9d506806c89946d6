"""The suite of `cilium connectivity test`, shortened, and what goes wrong with it by decree.

Names of tests and scenarios are those of cilium-cli v0.19 (cilium/cilium, cilium-cli/connectivity).
"""

from dataclasses import dataclass, field

_INSIDE = ("pod-to-pod", "client-to-client", "pod-to-service")
_BEYOND = ("pod-to-hostport", "pod-to-world", "pod-to-host", "host-to-pod", "pod-to-cidr")
# Tests in their order, with their scenarios; none where a cluster like this has no use for them.
SUITE: dict[str, tuple[str, ...]] = {
    "no-unexpected-packet-drops": ("no-unexpected-packet-drops",),
    "no-policies": (*_INSIDE, *_BEYOND),
    "no-policies-from-outside": (),
    "no-policies-extra": ("pod-to-remote-nodeport", "pod-to-local-nodeport"),
    "allow-all-except-world": (*_INSIDE, "pod-to-host"),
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
    "check-log-errors": ("no-errors-in-logs",),
}


@dataclass(slots=True)
class Connectivity:
    """What the faults `connectivity-*` decree for the next tests."""

    fails: set[str] = field(default_factory=set)
    skips: set[str] = field(default_factory=set)
    without: set[str] = field(default_factory=set)  # scenarios, in every test
    filtered: set[str] = field(default_factory=set)  # `*` is all
    one_node: bool = False
    stuck: str = ""  # the test in which it hangs
    dies: str = ""  # the test in which it is killed
    silent: bool = False  # as without --verbose
    old: bool = False  # its report has the form of a release of long ago
    hiccup: bool = False  # a step fails at first, and passes when it is tried again

    def why_skipped(self, test: str, *, one_node: bool) -> str:
        """Why the test is left out; empty if it is not."""
        if self.filtered & {"*", test}:
            return "skipped by user"
        useless = not SUITE[test] or (one_node and test == "no-policies-extra")
        return "skipped by condition" if useless or test in self.skips else ""
