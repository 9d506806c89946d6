"""The gateway's address in the Ceph network is allocated, and nobody else claims it (F1.a)."""

from __future__ import annotations

import re
from contextlib import suppress
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Final, NamedTuple

from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph,
    require_ceph_network,
    require_gateway,
)
from rke2_acceptance.components.ceph.network.ceph_routing import ADDRESS_VARIABLE, RoutingConfig
from rke2_acceptance.components.ceph.network.routes import Interface, Routes
from rke2_acceptance.components.ceph.problems import build_inconclusive_error
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import CommandResult, HostCommand, Result
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_known,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster

_ARP_REPLY: Final = re.compile(
    r"(?:Unicast|Broadcast) reply from (?P<address>[0-9.]+) \[(?P<mac>[0-9A-Fa-f:]{17})\].*"
)
_REPLY_COUNT: Final = re.compile(r"Received (?P<count>\d{1,6}) response\(s\).*")
_PROBE_COUNT: Final = 3
_COMMAND_NOT_FOUND: Final = re.compile(r"sudo: \S+: command not found")
# The other program of that name: it tells of packets, not of machines.
_UNSUPPORTED_ARPING: Final = re.compile(r"\d{1,3}% packet loss \(\d+ extra\)")
_IPV4_ADDRESS: Final = re.compile(r"(?<![\d.])(?:\d{1,3}\.){3}\d{1,3}(?![\d.]*\d)")
_ARPING_COMMANDS: Final = ("arping", "busybox arping")


class ArpReplies(NamedTuple):
    """The hardware addresses that answered for an address, and how many replies arping counted."""

    address: IPv4Address
    mac_addresses: tuple[str, ...]
    reply_count: int


class ArpProbes(Observer):
    """Who claims an address on the gateway's leg."""

    @query
    def ceph_interface(self) -> Query[Interface | None]:
        """The gateway's leg into the Ceph network; None if it has none yet."""
        name = require_ceph(self.cluster).gateway_interface
        found = yield or_unknown(self.observer_for(Routes).interfaces.subquery())
        # A plan knows neither leg nor address, and still lists what `of_address` may send.
        yield self.or_placeholder(
            list,
            [
                self._build_arping_request(each, "<the allocated address>")
                for each in _ARPING_COMMANDS
            ],
        )
        return next((each for each in require_known(found) if each.name == name), None)

    @query
    def replies(self, address: IPv4Address) -> Query[ArpReplies]:
        """Who answers ARP for it, asked by the gateway on its own leg."""
        answer = yield self._build_arping_request("arping", address)
        if self.or_placeholder(lambda: _is_arping_unusable(answer), placeholder=True):
            answer = yield self._build_arping_request("busybox arping", address)
        if _is_arping_unusable(answer):
            raise build_inconclusive_error(
                answer, "no usable arping", "sudo apt install iputils-arping"
            )
        if require_executed(answer).rc not in {0, 1}:
            raise build_inconclusive_error(answer, "arping fails: is the leg up?", "ip -br link")
        return ArpReplies(address, *parse_stdout(answer, parse_arping))

    def _build_arping_request(self, tool: str, address: object) -> HostCommand:
        # Without a source address, as for an address that is not one's own yet: its owner answers,
        # this host itself does not.
        options = (
            f"-D -c {_PROBE_COUNT} -w {_PROBE_COUNT} -I "
            f"{require_ceph(self.cluster).gateway_interface}"
        )
        host, limit = require_gateway(self.cluster).name, _PROBE_COUNT + self.cluster.limits.command
        return HostCommand(host, f"sudo -n {tool} {options} {address}", limit)


def _is_arping_unusable(result: Result) -> bool:
    """Whether there is no arping, or not one whose answers are known."""
    return isinstance(result, CommandResult) and (
        result.rc in {126, 127}
        or any(map(_COMMAND_NOT_FOUND.fullmatch, result.stderr_text.splitlines()))
        or bool(_UNSUPPORTED_ARPING.search(result.text))
    )


def parse_arping(text: str) -> tuple[tuple[str, ...], int]:
    """What arping prints, that of iputils or of busybox: who replied, and how often."""
    replies, counts = [], []
    for line in text.splitlines():
        if match := _ARP_REPLY.fullmatch(line.strip()):
            replies.append(match["mac"].lower())
        elif match := _REPLY_COUNT.fullmatch(line.strip()):
            counts.append(int(match["count"]))
    if len(counts) != 1 or (counts[0] == 0) != (not replies):
        raise ParseError("no single count of responses that fits them")
    return tuple(dict.fromkeys(replies)), counts[0]


def get_attested_address(statement: Attestation, cluster: Cluster) -> IPv4Address:
    """The one address that was stated as the gateway's in the Ceph network, or `InconclusiveError`."""
    network, stated = require_ceph_network(cluster), set()
    for text in _IPV4_ADDRESS.findall(statement.text):
        with suppress(ValueError):
            stated.add(IPv4Address(text))
    taken = {network.network_address, *(cluster.ceph.monitors if cluster.ceph else ())}
    free = sorted(each for each in stated - taken if each in network)
    if len(free) != 1 or network.broadcast_address in free:
        seen = f"{statement.name} states {', '.join(map(str, free)) or 'no address'} in {network}"
        look = '--attest="F1.a=192.168.… is allocated to the gateway, by …"'
        raise InconclusiveError(
            Finding(seen, expected="must be one", details=["a monitor's does not count"], hint=look)
        )
    return free[0]


def check_address_as_attested(address: IPv4Address, routing: RoutingConfig) -> Findings:
    """What HEAD gives the gateway, once it gives it one, is what was stated."""
    if routing.variables.address in (None, address):
        return ()
    seen = (
        f"{ADDRESS_VARIABLE} is {routing.variables.address}, but {address} was stated as allocated"
    )
    return (
        Finding(seen, details=[str(routing)], hint="see which is allocated, and correct the other"),
    )


def require_carrier(interface: Interface) -> None:
    """Silence says something only where an answer could come in; else `InconclusiveError`."""
    if not interface.carrier:
        seen = (
            f"the gateway's {interface.name} is up and has no carrier, so that nobody can "
            f"answer ARP"
        )
        raise InconclusiveError(
            Finding(seen, hint="is its Proxmox bridge up? On the gateway: ip -br link")
        )


def check_no_address_conflict(replies: ArpReplies) -> Findings:
    """No other machine answers for the address."""
    seen = f"{', '.join(replies.mac_addresses)} answers ARP for {replies.address}"
    look = "find that machine, or allocate another address"
    return (Finding(seen, expected="must be nobody", hint=look),) if replies.mac_addresses else ()
