"""The commands of the test of paths, and the parsers of their output. None of them needs sudo."""

import re
import shlex
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Final

from rke2_acceptance.cluster.queries.host import iproute
from rke2_acceptance.cluster.queries.host.tcp import TcpResult, classify_connect_error
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.operations.preflight.path_plan import TCP, UDP
from rke2_acceptance.operations.preflight.path_search import Burst
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.operations.preflight.path_plan import Path

INSPECT_COMMAND: Final = (
    'PATH="$PATH:/usr/sbin:/sbin" bash -c '
    "'ip -j addr show && ip -j route show default && ss -Hltun'"
)
COUNTERS_COMMAND: Final = "cat /proc/uptime /proc/net/snmp"
IPV6_COUNTERS_COMMAND: Final = f"{COUNTERS_COMMAND} /proc/net/snmp6"
_HEADER_BYTES: Final = {4: 28, 6: 48}  # The IP and UDP headers, by IP version.
_SOCKET: Final = re.compile(r"(?m)^(tcp|udp) +\S+ +\d+ +\d+ +\[?([^\s%\]]+)\S*:(\d{1,5}) ")
_MESSAGE: Final = re.compile(r" *(\d{1,4}) (.*)")
_DENIED: Final = re.compile(
    r"(connect|/dev/(tcp|udp)/\S+|writ(e|ing).*): (Operation not permitted|Permission denied)"
)


@dataclass(frozen=True, slots=True)
class Interface:
    """The interface that has a host's address, and the ports that are in use on that address."""

    mtu: int
    has_default_route: bool
    listening: frozenset[tuple[str, int]]


@dataclass(frozen=True, slots=True)
class Reading:
    """A host's uptime in seconds, and how many packets it has received for closed ports."""

    uptime: float
    counts: Mapping[str, int]


def parse_interface(text: str, address: IpAddress) -> Interface | None:
    """Parse the output of `INSPECT_COMMAND`. Return None if the host does not have the address."""
    addresses, _, rest = text.partition("\n")
    links = iproute.find_links(addresses)
    if not links:
        raise ParseError("expected a list of interfaces")
    route = iproute.find_route(rest.partition("\n")[0])
    listening = frozenset(
        (protocol.upper(), int(port))
        for protocol, local, port in _SOCKET.findall(rest)
        if local in {"*", "0.0.0.0" if address.version == 4 else "::", str(address)}  # noqa: S104
    )
    for link in links:
        if link.mtu and any(entry.local == str(address) for entry in link.addr_info):
            has_default_route = route is None or route.device in {"", link.ifname}
            return Interface(link.mtu, has_default_route, listening)
    return None


def parse_reading(text: str) -> Reading:
    """Parse the counters. TCP has one for both IP versions, and UDP has one for each."""
    uptime = re.match(r"\d{1,12}\.\d+", text)
    tables = re.findall(r"(?m)^(Tcp|Udp): (.*)\n\1: (.*)", text)
    values = dict(re.findall(r"(?m)^(Udp6NoPorts)\s+(\d+)$", text))
    for _, names, numbers in tables:
        values |= zip(names.split(), numbers.split(), strict=False)
    counts = {TCP: values.get("OutRsts", ""), UDP: values.get("Udp6NoPorts", values.get("NoPorts"))}
    if not uptime or not all(re.fullmatch(r"\d{1,20}", str(count)) for count in counts.values()):
        raise ParseError("expected the uptime and the counters OutRsts and NoPorts")
    return Reading(float(uptime[0]), {name: int(str(count)) for name, count in counts.items()})


def format_burst(path: Path, address: IpAddress, count: int) -> str:
    """Return the argument of `bursts.sh` for a path, whose target has the address."""
    payload = path.size and path.size - _HEADER_BYTES[address.version]
    return f"{path.port.protocol.lower()}/{address}/{path.port.number}/{count}/{payload}"


@cache
def _read_script() -> str:
    """Return `bursts.sh` without its comments."""
    text = files(__package__).joinpath("bursts.sh").read_text("utf-8")
    return re.sub(r"(?m)^ *(#.*)?\n", "", text)


def build_bursts_command(bursts: Iterable[str]) -> str:
    """Return the command that sends the bursts from one host."""
    return f"bash -c {shlex.quote(_read_script())} send-bursts {' '.join(bursts)}"


def parse_bursts(text: str) -> dict[str, Burst]:
    """Return each burst by its argument, without those that did not run as intended."""
    lines = (line.partition(" ") for line in text.splitlines())
    bursts = {argument: _parse_burst(argument, messages) for argument, _, messages in lines}
    return {argument: burst for argument, burst in bursts.items() if burst}


def _parse_burst(argument: str, text: str) -> Burst | None:
    """Return what the sender saw, or None if it sent nothing or printed something unexpected."""
    is_tcp = argument.startswith("tcp/")
    counts: Counter[str] = Counter()
    for match in filter(None, map(_MESSAGE.fullmatch, text.split(";"))):
        count, message = match.groups()
        if message in {"attempt", "sent"}:
            counts[message] += int(count)
        elif _DENIED.search(message):
            counts["the sender's own firewall or routes forbid it"] += int(count)
        elif result := classify_connect_error(message):
            # For each failed connection, bash prints a second line that has the path of the socket.
            counts[result] += 0 if "/dev/tcp/" in message else int(count)
        else:
            return None
    attempts = counts.pop("attempt", 0)
    expected = counts.pop(TcpResult.REFUSED if is_tcp else "sent", 0)
    error = next(iter(counts), TcpResult.TIMED_OUT if is_tcp and expected < attempts else "")
    if not attempts or not (expected or error):
        return None
    mtu = re.search(r" mtu (?:lock )?(\d{1,5})\b", text)
    return Burst(attempts, expected, error, int(mtu[1]) if mtu else 0)
