"""The commands that run in the test pods, and the parser of their output.

They use only what both Docker's and Debian's busybox offer to a user without capabilities. That
rules out ping and traceroute, which need a raw socket. Debian's build also has no `nc -u`, no UDP
server, and no `wget -T`. So UDP is tested with nslookup against a closed port: it reports
"Connection refused" only if the datagram arrived and the kernel's answer came back.
A burst is also sent by nslookup, which spreads its retries evenly over its timeout.
"""

import math
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.operations.network.probes import PORT, Kind, Probe

WEB_ROOT: Final = "/www"
_MTU_FILE: Final = "/sys/class/net/eth0/mtu"
# The headers of IP and of TCP with timestamps take this much of a packet.
_HEADER_BYTES: Final = {4: 52, 6: 72}
# Cilium leaves eth0 at the host's MTU, and takes VXLAN's 50 bytes off the pod's default route.
# busybox cannot show a route's MTU, so a packet of each size is tested.
_ROUTE_OVERHEADS: Final = (0, 50)
TIMED_OUT: Final = "timed out"

_WGET: Final = "wget -q -Y off -O /dev/null"
_PROBE_LINE: Final = re.compile(r"(?P<kind>[a-z]+) (?P<endpoint>\S+) (?P<rc>\d{1,3}) ?(?P<text>.*)")
_CONNECT_ERROR: Final = re.compile(r"can't connect to remote host[^)]*\)?: ([A-Za-z ]+)$")
_SOCKET_ERROR: Final = re.compile(
    r"Connection refused|No route to host|(?:Network|Host) is unreachable|Operation not permitted"
    r"|Permission denied"
)
_BROKEN_RESPONSE: Final = re.compile(r"error getting response|closed prematurely|read error")
_DNS_ERROR: Final = re.compile(r"NXDOMAIN|SERVFAIL|REFUSED|No answer")
_RECEIVED_COUNTERS: Final = {
    4: re.compile(r"^Udp: \d+ (\d{1,20}) ", re.MULTILINE),
    6: re.compile(r"^Udp6NoPorts\s+(\d{1,20})$", re.MULTILINE),
}
_SENT_COUNTERS: Final = {
    4: re.compile(r"^Udp: \d+ \d+ \d+ (\d{1,20}) ", re.MULTILINE),
    6: re.compile(r"^Udp6OutDatagrams\s+(\d{1,20})$", re.MULTILINE),
}
# Each flow has its own source port, so a burst is spread over the links of a bond.
_BURST_FLOWS: Final = 8
_DATAGRAMS_PER_FLOW: Final = 50
# `timeout` ends its command with SIGTERM. The one of coreutils then exits with 124.
_TIMEOUT_STATUSES: Final = (143, 124)


def build_server_command() -> tuple[str, ...]:
    """Return the command of a test pod, which serves one small and some large files.

    A large file fills exactly one packet. A longer one would be sent with segmentation offload,
    and virtual links pass such packets whatever their MTU is.
    """
    large_files = (
        f'head -c "$mtu" /dev/zero | tail -c +{header + overhead + 1} >large{family}-{overhead}'
        for family, header in _HEADER_BYTES.items()
        for overhead in _ROUTE_OVERHEADS
    )
    steps = (
        f"cd {WEB_ROOT}",
        f"mtu=$(cat {_MTU_FILE})",
        "echo ok >small",
        *large_files,
        f"exec httpd -f -p {PORT} -h {WEB_ROOT}",
    )
    return "sh", "-c", " && ".join(steps)


@dataclass(frozen=True, slots=True)
class DnsQuestion:
    """The fully qualified name that the DNS probes look up, and the type of its record."""

    name: str
    record_type: str = "a"


def build_probe_command(
    probes: Iterable[Probe], question: DnsQuestion, timeout: float
) -> tuple[str, ...]:
    """Return the command that runs the probes concurrently, and then prints the pod's counters."""
    endpoints: dict[tuple[Kind, str], dict[str, None]] = {}
    for probe in probes:
        command = _format_command(probe, question, math.ceil(timeout))
        endpoints.setdefault((probe.kind, command), {})[probe.endpoint] = None
    loops = []
    for (kind, command), group in endpoints.items():
        words = shlex.join(list(group) * (_BURST_FLOWS if kind is Kind.BURST else 1))
        loops.append(f'for a in {words}; do (r=$({command} 2>&1); echo {kind} "$a" $? $r) & done')
    counters = (
        f"echo mtu $(cat {_MTU_FILE})",
        "grep ^Udp: /proc/net/snmp",
        "grep -E '^Udp6(NoPorts|OutDatagrams)' /proc/net/snmp6",
    )
    return "sh", "-c", "; ".join((*loops, "wait", *counters, "true"))


def _format_command(probe: Probe, question: DnsQuestion, seconds: int) -> str:
    """Return the command of a probe whose endpoint is in the variable `a`."""
    paths = {
        Kind.TCP: ["small"],
        Kind.SERVICE: ["small"],
        Kind.LARGE: [f"large{probe.family}-{overhead}" for overhead in _ROUTE_OVERHEADS],
        Kind.API: [""],
    }
    if probe.kind in paths:
        urls = " ".join(f'"http://$a/{path}"' for path in paths[probe.kind])
        return f"timeout {seconds} {_WGET} {urls}"
    if probe.kind is Kind.BURST:
        options = f"-type=a -timeout=1 -retry={_DATAGRAMS_PER_FLOW}"
        return f'nslookup {options} {shlex.quote(question.name)} "$a"'
    # nslookup always waits for its whole timeout after "Connection refused", so keep that short.
    seconds = math.ceil(seconds / 2) if probe.kind is Kind.UDP else seconds
    options = f"-type={question.record_type} -timeout={seconds} -retry=1"
    server = "" if probe.kind is Kind.RESOLVER else ' "$a"'
    return f"nslookup {options} {shlex.quote(question.name)}{server}"


@dataclass(slots=True)
class PodReport:
    """What one run of the probe command found.

    Attributes:
        errors: For each probe that ran, why it failed, or an empty string if it passed.
        unreadable: For each other probe, what the pod printed instead of a known result.
        datagrams: By IP version, how many datagrams for closed ports the pod has ever received.
        sent: By IP version, how many datagrams the pod has ever sent.
        mtu: The MTU of the pod's interface, if the pod could read it.
    """

    errors: dict[Probe, str] = field(default_factory=dict)
    unreadable: dict[Probe, str] = field(default_factory=dict)
    datagrams: dict[int, int] = field(default_factory=dict)
    sent: dict[int, int] = field(default_factory=dict)
    mtu: int | None = None


def parse_probe_output(text: str, probes: Sequence[Probe]) -> PodReport:
    """Parse the output of the probe command. Unknown output neither passes nor fails a probe."""
    matches = filter(None, map(_PROBE_LINE.fullmatch, text.splitlines()))
    lines = {(match["kind"], match["endpoint"]): match for match in matches}
    report = PodReport()
    for probe in probes:
        line = lines.get((probe.kind.value, probe.endpoint))
        if line is None:
            report.unreadable[probe] = "the probe printed no result"
        elif (error := _classify(probe.kind, int(line["rc"]), line["text"])) is None:
            report.unreadable[probe] = f"exit status {line['rc']}: {excerpt(line['text'])}"
        else:
            report.errors[probe] = error
    report.datagrams = _read_counters(text, _RECEIVED_COUNTERS)
    report.sent = _read_counters(text, _SENT_COUNTERS)
    if mtu := re.search(r"^mtu (\d{1,6})$", text, re.MULTILINE):
        report.mtu = int(mtu[1])
    return report


def _read_counters(text: str, patterns: Mapping[int, re.Pattern[str]]) -> dict[int, int]:
    """Return the value of a counter for each IP version that has it."""
    matches = {family: pattern.search(text) for family, pattern in patterns.items()}
    return {family: int(match[1]) for family, match in matches.items() if match}


def _classify(kind: Kind, status: int, text: str) -> str | None:
    """Return an empty string for a pass, the error of a failure, or None for anything else."""
    if kind in {Kind.UDP, Kind.BURST}:
        return "" if "Connection refused" in text else _find_lookup_error(text)
    if kind in {Kind.DNS, Kind.RESOLVER}:
        return "" if re.search(r"Name: \S+ Address", text) else _find_lookup_error(text)
    return _classify_download(kind, status, text)


def _classify_download(kind: Kind, status: int, text: str) -> str | None:
    """Classify the result of wget like `_classify`."""
    if status == 0:
        return ""
    if status in _TIMEOUT_STATUSES:
        return TIMED_OUT
    if match := _CONNECT_ERROR.search(text):
        return match[1].lower()
    is_broken = _BROKEN_RESPONSE.search(text) is not None
    if kind is Kind.API and (is_broken or "server returned error" in text):
        # The API server speaks TLS, so it rejects the request. It has been reached all the same.
        return ""
    return "connection reset" if is_broken else None


def _find_lookup_error(text: str) -> str | None:
    """Return the error that nslookup reported, or None if its output has no known error."""
    if match := _SOCKET_ERROR.search(text):
        return match[0].lower()
    if match := _DNS_ERROR.search(text):
        return f"the server answered {match[0]}"
    return TIMED_OUT if "connection timed out" in text else None
