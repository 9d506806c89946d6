"""Whether a name resolves in a pod to addresses of the services' network (gates D2.dns, dns-utils).

`nslookup` is BIND's or busybox's, old or new. Its errors are on stdout, and its exit status is 1 as
soon as any suffix or record type is not found, beside a good answer too: so the answers decide.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.kube.pod_exec import ExecTarget, read_exec_output
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import ParseError, Unknown, excerpt

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster

KUBERNETES_SERVICE: Final = "kubernetes.default.svc.cluster.local"
KUBERNETES_SERVICE_SHORT: Final = "kubernetes.default"

_NAME_LINE = re.compile(r"Name:\s+(\S+)\s*")
_ADDRESS_LINE = re.compile(r"Address(?: \d{1,4})?:\s+(\S+)(?:\s.*)?")
_ERROR_LINE = re.compile(
    r"\*\* server can't find .*|\*\*\* Can't find .*|;; connection timed out.*"
    r"|;; communications error .*|;; no servers could be reached.*"
    r"|nslookup: can't resolve .*|nslookup: (?:write|read) (?:to|from) .*"
)


class Dns(Observer):
    """Names as a pod's resolver answers for them."""

    @query
    def lookups(self, pod: ExecTarget, *names: str) -> Query[tuple[DnsLookup, ...]]:
        """What `nslookup` in that pod says of each name."""
        return tuple((yield [self._lookup(pod, name) for name in names]))

    def _lookup(self, pod: ExecTarget, name: str) -> Query[DnsLookup]:
        output = read_exec_output(
            (yield pod.build_request("nslookup", name, timeout=self.cluster.limits.dns_lookup))
        )
        try:
            found, errors = parse_nslookup(output.stdout, output.stderr)
            if output.rc in {0, 1} and (found or errors):
                return DnsLookup(name, str(pod), output.rc, found, errors)
            why = f"rc {output.rc}: {excerpt(output.stderr or output.stdout)}"
        except ParseError as misread:
            why = f"{misread}, seen {excerpt(output.stdout)}"
        seen, look = f"`nslookup {name}` cannot be read", "see that the image has a sound nslookup"
        raise InconclusiveError(Finding(seen, details=[f"in pod {pod}", why], hint=look))


@dataclass(frozen=True, slots=True)
class DnsRecord:
    """One answer: the name that the server gave, and its address."""

    name: str
    address: str

    def __str__(self) -> str:
        return self.address


@dataclass(frozen=True, slots=True)
class DnsLookup:
    """One name asked for in a pod.

    Attributes:
        name: as it was asked for.
        pod: where, `namespace/name`.
        rc: of nslookup; 1 also beside a good answer.
        answers: what followed a `Name:` line; the resolver's own address is none of them.
        errors: what says that a name, suffix or record type was not found or nobody answered.
    """

    name: str
    pod: str
    rc: int
    answers: tuple[DnsRecord, ...]
    errors: tuple[str, ...]


def parse_nslookup(stdout: str, stderr: str = "") -> tuple[tuple[DnsRecord, ...], tuple[str, ...]]:
    """The answers and the errors.

    An address counts only directly below a `Name:` line, or below another such address.
    """
    answers: list[DnsRecord] = []
    name = ""
    for line in stdout.splitlines():
        if named := _NAME_LINE.fullmatch(line):
            name = named[1].rstrip(".")
        elif name and (address := _ADDRESS_LINE.fullmatch(line)):
            answers.append(DnsRecord(name, fields.require_address(address[1], "an answer")))
        else:
            name = ""
    lines = [*stdout.splitlines(), *stderr.splitlines()]
    return tuple(answers), tuple(line for line in lines if _ERROR_LINE.fullmatch(line))


def check_resolves_to_service_cidr(lookup: DnsLookup, cluster: Cluster) -> Findings:
    """At least one answer, each for the name itself and inside the services' network."""
    name, rows, services = lookup.name, [f"in pod {excerpt(lookup.pod)}"], cluster.network.services
    if not lookup.answers:
        rows.append(f"{excerpt(lookup.errors[0])}, rc {lookup.rc}")
        look = "kubectl -n kube-system logs -l k8s-app=kube-dns"
        return (Finding(f"`nslookup {name}` gets no answer", details=rows, hint=look),)
    found = []
    look = "kubectl -n kube-system get cm rke2-coredns-rke2-coredns -o yaml"
    for each in lookup.answers:
        if each.name.lower() != name.lower():
            seen = f"DNS answers for another name, {excerpt(each.name)} {each}"
            found.append(Finding(seen, details=rows, hint=look))
        elif ip_address(each.address) not in services:
            seen, right = f"{name} resolves to {each}", f"must be in {services}"
            found.append(Finding(seen, expected=right, details=rows, hint=look))
    return tuple(dict.fromkeys(found))


def summarize_dns_lookup(lookup: DnsLookup | Unknown) -> dict[str, Any]:
    """What is recorded of a look-up, or why there is nothing to record."""
    if isinstance(lookup, Unknown):
        return {"not known": lookup.reason}
    return {
        "name": lookup.name,
        "answers": [f"{each.name} {each.address}" for each in lookup.answers],
        "rc": lookup.rc,
        "errors": list(lookup.errors),
    }
