"""What a probe is, and what its attempts add up to."""

from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise, takewhile
from typing import Final

PORT: Final = 8080
"""The TCP port on which each test pod listens. Nothing listens on the same UDP port."""

type Pair = tuple[str, str]
"""The names of two nodes: the one from which a probe starts, and the one to which it goes."""


class Kind(StrEnum):
    """What a probe sends. Every probe but a burst is a round trip."""

    TCP = "tcp"
    """A small HTTP request from a pod to a pod."""
    UDP = "udp"
    """A datagram from a pod to a closed port of a pod, whose kernel answers with ICMP."""
    LARGE = "large"
    """An HTTP request whose response is one packet of the answering pod's full MTU."""
    HOST = "host"
    """A TCP connection from a node's own network to a pod."""
    BURST = "burst"
    """A few hundred datagrams from a pod to a pod, which are counted at both ends."""
    SERVICE = "service"
    """An HTTP request to a Service that has one test pod as its endpoint."""
    API = "api"
    """A TCP connection to the Service of the Kubernetes API."""
    DNS = "dns"
    """A query that goes directly to one DNS pod."""
    RESOLVER = "resolver"
    """A query to the name server in the pod's resolv.conf."""


PAIR_KINDS: Final = (Kind.TCP, Kind.UDP, Kind.LARGE, Kind.HOST)
"""The probes that every tested pair of nodes gets."""
PATH_KINDS: Final = (*PAIR_KINDS, Kind.BURST)
"""The probes that test the path between two nodes."""
UDP_KINDS: Final = frozenset({Kind.UDP, Kind.BURST, Kind.DNS, Kind.RESOLVER})
TOLERATED_RELAPSES: Final = 1
"""How often a probe may fail again after it has passed. A busy node can miss a timeout."""


@dataclass(frozen=True, slots=True)
class Probe:
    """One thing to try from one node.

    Attributes:
        source: The node on which the probe starts.
        target: The node that answers, or empty if any of several may.
        address: The IP address to which the probe is sent. It is empty for `Kind.RESOLVER`.
        family: The IP version, 4 or 6.
        pod: The name of the DNS pod, for `Kind.DNS`.
    """

    kind: Kind
    source: str
    target: str = ""
    address: str = ""
    port: int = PORT
    family: int = 4
    pod: str = ""

    @property
    def pair(self) -> Pair:
        """Return the source and the target."""
        return self.source, self.target

    @property
    def endpoint(self) -> str:
        """Return the address and the port as a URL has them."""
        if not self.address:
            return "resolv.conf"
        return (
            f"[{self.address}]:{self.port}"
            if ":" in self.address
            else f"{self.address}:{self.port}"
        )


class Status(StrEnum):
    """What the attempts of a probe add up to."""

    PASSED = "passed"
    LOSSY = "lossy"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The attempts of a probe, of which there is at least one.

    Attributes:
        errors: Why each attempt failed, in order. The text is empty for an attempt that passed.
        sent: For a burst, the number of datagrams in all attempts.
        lost: How many of them did not arrive.
    """

    errors: tuple[str, ...]
    sent: int = 0
    lost: int = 0

    @property
    def status(self) -> Status:
        """Return the status.

        Failures before the first success are not loss, because the rules for a new pod, policy or
        Service take a moment to reach every node.
        """
        if all(self.errors):
            return Status.LOSSY if self.sent else Status.FAILED
        is_unsteady = self.relapse_count > TOLERATED_RELAPSES or bool(self.errors[-1])
        return Status.LOSSY if is_unsteady else Status.PASSED

    @property
    def relapse_count(self) -> int:
        """Return how often an attempt failed directly after one that passed."""
        return sum(bool(later) and not earlier for earlier, later in pairwise(self.errors))

    @property
    def streak(self) -> int:
        """Return how many of the latest attempts have all passed, or all failed."""
        has_failed = bool(self.errors[-1])
        return len(list(takewhile(lambda error: bool(error) == has_failed, reversed(self.errors))))

    @property
    def failure_count(self) -> int:
        """Return the number of attempts that failed."""
        return sum(map(bool, self.errors))

    @property
    def last_error(self) -> str:
        """Return why the latest failed attempt failed, or an empty string."""
        return next(filter(None, reversed(self.errors)), "")


type Results = dict[Probe, ProbeResult]
