"""Turns explanations into findings, which keep what was observed apart from what is suspected."""

import shlex
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.host.forwarding import FIND_SYSCTL_COMMAND, FORWARDING_SETTINGS
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.common.findings.catalog import load_catalog
from rke2_acceptance.common.messages.text import format_count, format_first_names, join_abbreviated
from rke2_acceptance.operations.network.diagnosis import Direction, Explanation, Scope, Symptom
from rke2_acceptance.operations.network.evidence import (
    Evidence,
    get_sample_pair,
    list_suspect_hosts,
)
from rke2_acceptance.operations.network.probes import Kind, Status
from rke2_acceptance.operations.network.tunnels import TunnelFault, find_tunnel_fault
from rke2_acceptance.records.applylog.network import SUSPECTED
lazy from rke2_acceptance.operations.network.hosts import Backend

_MAX_NAMES: Final = 5
# More findings of one kind than this share a card.
_MAX_CARDS_PER_CODE: Final = 3
_SYMPTOMS_OF_FORWARDING: Final = frozenset(
    {Symptom.BLOCKED, Symptom.SERVICES, Symptom.API, Symptom.DNS, Symptom.DNS_POD}
)
# A policy decides by address and port, so it can cause neither of these.
_NOT_CAUSED_BY_POLICY: Final = frozenset({Symptom.MTU, Symptom.LOSS})
_PROBE_NAMES: Final = {
    Kind.TCP: "TCP between pods",
    Kind.UDP: "UDP between pods",
    Kind.LARGE: "full-size packets",
    Kind.HOST: "TCP from a host to a pod",
    Kind.BURST: "bursts of UDP",
    Kind.SERVICE: "a new Service",
    Kind.API: "the API's Service",
    Kind.DNS: "queries to a DNS pod",
    Kind.RESOLVER: "the pods' name server",
}
_FORWARDING_CAUSE: Final = f"{SUSPECTED}a sysctl file or a hardening tool turned it off"
# Neither program shows all the rules of the other, and a host may have only one of them.
_LIST_RULES: Final = "sudo sh -c 'nft list ruleset; iptables-save -c'"
_FIREWALL_COMMAND: Final = f"{_LIST_RULES} | grep -iE 'drop|reject'"


@dataclass(slots=True)
class _Draft:
    """The parts of a finding that depend on the symptom.

    Attributes:
        nodes: The blamed nodes, if the evidence narrows down those of the explanation.
        fix: The repair, if it is not the usual one for the symptom.
    """

    headline: str
    suspected: str
    observed: list[str] = field(default_factory=list)
    diagnose: list[str] = field(default_factory=list)
    nodes: Sequence[str] = ()
    fix: str = ""


def _get_usual_fix(symptom: Symptom) -> str:
    """Return the catalog's repair for the symptom, as a clause that continues a sentence."""
    repair = load_catalog()[f"network.{symptom}"].repair
    return repair[0].lower() + repair[1:].removesuffix(".")


def build_findings(explanations: Sequence[Explanation], evidence: Evidence) -> list[Finding]:
    """Return one finding for each cause."""
    findings = []
    without_forwarding: dict[str, list[Explanation]] = {}
    for explanation in explanations:
        nodes = _list_nodes_without_forwarding(explanation, evidence)
        for node in nodes:
            without_forwarding.setdefault(node, []).append(explanation)
        if not nodes:
            findings.append(_build_finding(explanation, evidence))
    findings += [_build_forwarding_finding(*item, evidence) for item in without_forwarding.items()]
    counts = Counter(finding.code for finding in findings)
    return [
        finding.copy_with(
            cause=finding.code if counts[finding.code] > _MAX_CARDS_PER_CODE else finding.id
        )
        for finding in findings
    ]


def _build_finding(explanation: Explanation, evidence: Evidence) -> Finding:
    """Return the finding of an explanation. It is UNKNOWN if a policy may be the cause."""
    draft = _DESCRIBERS[explanation.symptom](explanation, evidence)
    is_everywhere = explanation.scope is Scope.EVERYWHERE
    nodes = draft.nodes or sorted({*explanation.nodes, *explanation.others})
    headline = draft.headline + _format_families(explanation, evidence)
    observed = [*_summarize_probes(explanation, evidence), *draft.observed]
    finding = Finding(
        headline,
        where="cluster" if is_everywhere and not draft.nodes else ", ".join(nodes[:_MAX_NAMES]),
        code=f"network.{explanation.symptom}",
        level=Level.WARN if explanation.is_tentative else Level.FAIL,
        urgency=Urgency.CLUSTER_DOWN if is_everywhere else Urgency.DEGRADED,
        details=[*observed, *_describe_hosts(explanation, evidence), SUSPECTED + draft.suspected],
        diagnose=draft.diagnose,
        fix=[Fix(f"if that is confirmed, {draft.fix or _get_usual_fix(explanation.symptom)}")],
    )
    if fault := find_tunnel_fault(explanation, evidence):
        finding = _apply_tunnel_fault(finding, fault, explanation, evidence)
        if not fault.may_be_intended:
            return finding
    return _apply_policies(finding, explanation, evidence, observed)


def _apply_tunnel_fault(
    finding: Finding, fault: TunnelFault, explanation: Explanation, evidence: Evidence
) -> Finding:
    """Return a finding that leads with what was read from the nodes, instead of the symptom."""
    suspected = fault.suspected
    fix = list(fault.fix)
    if fault.may_be_intended:
        traffic = _format_traffic(_get_backend(explanation, evidence))
        suspected += f"; if that address is intended, {traffic} is dropped on the way to it"
    if explanation.scope is Scope.EVERYWHERE:
        fix.append(Fix("check the other nodes for the same fault, because no path works"))
    return Finding(
        fault.headline,
        where=finding.where if explanation.scope is Scope.EVERYWHERE else fault.node,
        code=finding.code,
        urgency=finding.urgency,
        details=[
            fault.comparison,
            finding.observed,
            *_describe_hosts(explanation, evidence),
            SUSPECTED + suspected,
        ],
        diagnose=fault.diagnose,
        fix=fix,
    )


def _apply_policies(
    finding: Finding, explanation: Explanation, evidence: Evidence, observed: Sequence[str]
) -> Finding:
    """Return an UNKNOWN finding that names the policies if they may be the cause."""
    if explanation.symptom in _NOT_CAUSED_BY_POLICY:
        return finding
    # All test pods have the same labels, so most policies treat them alike.
    sources = {probe.source for probe in evidence.results}
    alike = [result for probe, result in evidence.results.items() if probe.kind is Kind.DNS]
    is_uniform = (
        explanation.scope is Scope.EVERYWHERE
        or sources == {*explanation.nodes, *explanation.others}
        or (
            explanation.symptom is Symptom.DNS_POD and all(r.status is Status.FAILED for r in alike)
        )
    )
    policies = [policy for policy in evidence.policies if is_uniform or policy.is_per_node]
    if not policies:
        kinds = evidence.unreadable_policies
        notes = [f"these policies could not be listed: {', '.join(kinds)}"] if kinds else []
        return finding.copy_with(details=(*notes, *finding.details))
    names = format_first_names(map(str, policies), _MAX_NAMES)
    return Finding(
        f"the network cannot be judged, because {names} may deny the test's traffic",
        where="cluster",
        code="network.policy",
        level=Level.UNKNOWN,
        details=[
            finding.headline,
            *observed,
            f"{SUSPECTED}a cluster-wide policy, which the test's own policy cannot override",
        ],
        diagnose=[
            f"kubectl get {policy.resource} {shlex.quote(policy.name)} -o yaml"
            for policy in policies[:_MAX_NAMES]
        ],
        fix=[
            Fix(
                "if it denies the traffic, "
                "exempt the pods with the label rke2-acceptance/test=network"
            )
        ],
    )


def _list_nodes_without_forwarding(explanation: Explanation, evidence: Evidence) -> list[str]:
    """Return the blamed nodes on which forwarding is off, if that accounts for the symptom."""
    if explanation.symptom not in _SYMPTOMS_OF_FORWARDING:
        return []
    return [
        node
        for node in list_suspect_hosts(explanation)
        if node in evidence.hosts
        and all(
            (family, False) in evidence.hosts[node].forwarding for family in explanation.families
        )
    ]


def _build_forwarding_finding(
    node: str, explanations: Sequence[Explanation], evidence: Evidence
) -> Finding:
    """Return the finding for a node that does not forward packets."""
    families = sorted({family for explanation in explanations for family in explanation.families})
    settings = [FORWARDING_SETTINGS[family] for family in families]
    return Finding(
        f"{node} does not forward packets, so its pods are cut off",
        where=node,
        code="network.forwarding",
        details=[
            *(f"{setting} is 0 on {node}" for setting in settings),
            *(line for item in explanations for line in _summarize_probes(item, evidence)),
            _FORWARDING_CAUSE,
        ],
        diagnose=[f"on {node}: {FIND_SYSCTL_COMMAND}"],
        fix=[Fix(f"on {node}: sudo sysctl -w {setting}=1") for setting in settings],
    )


def describe_restored_forwarding(node: str) -> Finding:
    """Return the finding for a node whose forwarding was off until its test pod started."""
    return Finding(
        f"{node} did not forward packets, so its pods were cut off until the test began",
        where=node,
        code="network.forwarding",
        details=[
            f"{FORWARDING_SETTINGS[4]} was 0 on {node} before the test pod started, and is 1 now",
            f"{_FORWARDING_CAUSE}, and will again; the network plugin turns it on for each new pod",
        ],
        diagnose=[f"on {node}: {FIND_SYSCTL_COMMAND}"],
        fix=[Fix("remove the setting that turns it off")],
    )


def _format_families(explanation: Explanation, evidence: Evidence) -> str:
    """Return the words that limit a headline to one IP version of a dual-stack cluster."""
    kinds = {probe.kind for probe in explanation.probes}
    tested = {probe.family for probe in evidence.results if probe.kind in kinds}
    return f" (IPv{explanation.families[0]} only)" if tested != set(explanation.families) else ""


def _summarize_probes(explanation: Explanation, evidence: Evidence) -> Iterator[str]:
    """Yield one line that says which probes failed, and with which errors."""
    counts = Counter(probe.kind for probe in explanation.probes)
    errors = dict.fromkeys(evidence.results[probe].last_error for probe in explanation.probes)
    parts = [
        f"{_PROBE_NAMES[kind]} ({format_count(count, 'probe')})" for kind, count in counts.items()
    ]
    yield f"failed: {', '.join(parts)}: {', '.join(errors)}"


def _describe_hosts(explanation: Explanation, evidence: Evidence) -> Iterator[str]:
    """Yield what runs on the blamed nodes and is known to disturb a network plugin."""
    hosts = {
        node: evidence.hosts[node]
        for node in list_suspect_hosts(explanation)
        if node in evidence.hosts
    }
    if nodes := [node for node, host in hosts.items() if host.runs_firewalld]:
        yield f"firewalld is active on {join_abbreviated(nodes)}; it conflicts with RKE2's rules"
    for node, host in hosts.items():
        if host.managed_interfaces:
            yield f"NetworkManager manages {join_abbreviated(host.managed_interfaces)} on {node}"


def _format_path(explanation: Explanation) -> str:
    """Return where the probes fail, such as `to and from pods on agent-2`."""
    if explanation.scope is Scope.EVERYWHERE:
        return "between pods on different nodes"
    nodes = join_abbreviated(explanation.nodes)
    if explanation.scope is Scope.NODE:
        words = {Direction.BOTH: "to and from", Direction.INBOUND: "to", Direction.OUTBOUND: "from"}
        return f"{words[explanation.direction]} pods on {nodes}"
    others = join_abbreviated(explanation.others)
    return {
        Direction.BOTH: f"between pods on {nodes} and pods on {others}",
        Direction.INBOUND: f"from pods on {others} to pods on {nodes}",
        Direction.OUTBOUND: f"from pods on {nodes} to pods on {others}",
    }[explanation.direction]


def _get_backend(explanation: Explanation, evidence: Evidence) -> Backend | None:
    """Return the backend of a blamed node, or else the default of the cluster's plugin."""
    hosts = (evidence.hosts.get(node) for node in list_suspect_hosts(explanation))
    return next((host.backend for host in hosts if host and host.backend), evidence.default_backend)


def _format_traffic(backend: Backend | None) -> str:
    """Return what a firewall between the nodes has to let through."""
    if backend is None:
        return "the network plugin's traffic"
    if not backend.name:
        return "packets with pod addresses"
    origin = f"on {backend.interface}" if backend.interface else "by default"
    protocol = f"UDP {backend.port}" if backend.port else "IP protocol 4"
    return f"{protocol} ({backend.name} {origin})"


def _describe_blocked(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe paths on which neither TCP nor UDP works."""
    near, far = get_sample_pair(explanation)
    backend = _get_backend(explanation, evidence)
    traffic = _format_traffic(backend)
    place = f"on or in front of {near}" if explanation.scope is Scope.NODE else "between them"
    draft = _Draft(
        f"no traffic passes {_format_path(explanation)}", f"a firewall {place} drops {traffic}"
    )
    draft.diagnose = [f"on {near}: {_FIREWALL_COMMAND}"]
    if backend and backend.port:
        draft.diagnose.append(f"on {near}: sudo timeout 10 tcpdump -ni any udp port {backend.port}")
    if backend and backend.name == "WireGuard":
        draft.diagnose.append(f"on {near}: sudo wg show all latest-handshakes")
    elif backend and not backend.port:
        draft.suspected += ", or routes to the pod ranges are missing (BGP uses TCP 179)"
        draft.diagnose.append(f"on {far}: ip route")
    _add_direction(draft, explanation, evidence)
    host_probes = [
        result.status
        for probe, result in evidence.results.items()
        if (probe.kind, probe.pair) == (Kind.HOST, (near, far))
        and probe.family in explanation.families
    ]
    if _has_working_reverse_path(explanation, evidence):
        draft.observed.append("connections in the other direction work")
        draft.suspected = f"a forwarding rule or a host policy {place} drops new connections"
    elif evidence.host_answers.get((far, near)) is False:
        draft.observed.append(f"{far} does not reach the host {near} either")
        draft.suspected = f"{near} is down, or the network between the hosts is broken"
        draft.diagnose = [f"kubectl describe node {near}"]
        draft.fix = (
            "bring back the node, or its link to the other nodes; if it is gone for good, see "
            '"A machine is gone for good" in docs/troubleshooting.md'
        )
    elif Status.PASSED in host_probes:
        draft.observed.append(
            f"the host {near} itself reaches the pod on {far}, so the route works"
        )
        draft.suspected = (
            f"{near} does not forward for its pods: check its FORWARD chain and sysctls"
        )
        draft.diagnose = [
            f"on {near}: {_FIREWALL_COMMAND}",
            f"on {near}: sudo sysctl net.ipv4.ip_forward",
        ]
    elif evidence.host_answers.get((far, near)):
        draft.headline += ", although " + (
            "its host answers" if explanation.scope is Scope.NODE else "the hosts reach each other"
        )
    return draft


def _has_working_reverse_path(explanation: Explanation, evidence: Evidence) -> bool:
    """Return whether a broken path works the other way. A node that has died was never asked."""
    reversed_pairs = {probe.pair[::-1] for probe in explanation.probes}
    return explanation.direction is not Direction.BOTH and any(
        probe.kind is Kind.TCP and probe.pair in reversed_pairs and result.status is Status.PASSED
        for probe, result in evidence.results.items()
    )


def _add_direction(draft: _Draft, explanation: Explanation, evidence: Evidence) -> None:
    """Name the direction in the draft if packets arrive in only one. Probes need both to pass."""
    pair = get_sample_pair(explanation)
    outbound = evidence.arrivals.get(pair)
    inbound = evidence.arrivals.get((pair[1], pair[0]))
    if explanation.direction is not Direction.BOTH or {outbound, inbound} != {True, False}:
        return
    sender, receiver = pair if inbound else pair[::-1]
    draft.observed.append(
        f"packets from {receiver} arrive at {sender}, but none in the other direction"
    )
    if explanation.scope is Scope.NODE:
        verb = "leaves" if inbound else "reaches"
        draft.headline = f"nothing {verb} pods on {pair[0]}"
        return
    sides = [explanation.nodes, explanation.others]
    senders, receivers = map(join_abbreviated, sides if inbound else sides[::-1])
    draft.headline = f"nothing from pods on {senders} reaches pods on {receivers}"
    draft.suspected += f" from {senders} to {receivers}"
    draft.diagnose = [
        f"on {sender}: {_FIREWALL_COMMAND}",
        *(f"on {receiver}: {step.partition(': ')[2]}" for step in draft.diagnose),
    ]


def _describe_protocol(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe paths on which only one of TCP and UDP works."""
    broken, working = ("TCP", "UDP") if explanation.symptom is Symptom.TCP else ("UDP", "TCP")
    node = get_sample_pair(explanation)[0]
    backend = _get_backend(explanation, evidence)
    draft = _Draft(
        f"{broken} fails {_format_path(explanation)}, although {working} works",
        f"a firewall rule drops forwarded {broken}",
        diagnose=[f"on {node}: {_FIREWALL_COMMAND}"],
    )
    if broken == "UDP":
        draft.suspected += ", or the ICMP answers on which this probe relies"
    if backend and backend.interface:
        draft.suspected += f", or checksum offload on {backend.interface} corrupts it"
        draft.diagnose.append(f"on {node}: sudo ethtool -k {backend.interface} | grep checksum")
    return draft


def _describe_mtu(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe paths that lose only large packets."""
    backend = _get_backend(explanation, evidence)
    # The large packet is the response, so it comes from the probe's target.
    size = max(evidence.pod_mtus.get(probe.target, 0) for probe in explanation.probes)
    # Cilium leaves the pod's MTU at that of the host, and lowers the MTU of the pod's route.
    needed = size + (backend.overhead if backend and evidence.cni is not Cni.CILIUM else 0)
    hosts = {
        node: evidence.hosts[node]
        for node in list_suspect_hosts(explanation)
        if node in evidence.hosts
    }
    mtus = {node: host.mtu for node, host in hosts.items() if host.mtu}
    smallest = min(mtus.values(), default=needed)
    too_small = [node for node, mtu in mtus.items() if mtu == smallest < needed]
    nodes = too_small or explanation.nodes
    if explanation.scope is Scope.NODE or too_small:
        place = f"on the way to or from pods on {join_abbreviated(nodes)}"
    else:
        place = (
            _format_path(explanation).replace(" to pods", " and pods").replace("from", "between", 1)
        )
    draft = _Draft(
        f"full-size packets are lost {place}, although small ones pass",
        "a link or a switch between the nodes has a smaller MTU than the pod network needs",
        diagnose=[f"on {nodes[0]}: ip link show"],
        nodes=too_small,
    )
    if size:
        draft.observed.append(f"eth0 in the pods has MTU {size}")
    draft.observed += [
        f"{hosts[node].interface} on {node} has MTU {mtu}" for node, mtu in mtus.items()
    ]
    if too_small:
        draft.suspected = (
            f"the MTU of {join_abbreviated(too_small)} is too small: these pods need {needed}"
        )
    return draft


def _describe_host(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe paths that work between pods, but not from a host to a pod."""
    sources = sorted({probe.source for probe in explanation.probes})
    targets = sorted({probe.target for probe in explanation.probes})
    backend = _get_backend(explanation, evidence)
    draft = _Draft(
        f"the host network of {join_abbreviated(sources)} does not reach pods "
        f"on {join_abbreviated(targets)}",
        "a rule or a route for the host's own traffic",
        ["the same paths work between pods; the API server calls webhooks from the host network"],
        [f"on {sources[0]}: ip route get {explanation.probes[0].address}"],
    )
    if backend and backend.interface:
        draft.suspected += f", or checksum offload on {backend.interface}"
        draft.diagnose.append(
            f"on {sources[0]}: sudo ethtool -k {backend.interface} | grep checksum"
        )
    return draft


def _describe_loss(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe paths on which probes pass only some of the time."""
    results = [evidence.results[probe] for probe in explanation.probes]
    failures = sum(result.failure_count for result in results)
    attempts = sum(len(result.errors) for result in results)
    observed = f"{failures} of the {attempts} attempts of these probes failed"
    if sent := sum(result.sent for result in results):
        lost = sum(result.lost for result in results)
        observed = f"{lost} of {sent} datagrams did not arrive ({100 * lost / sent:.0f} %)"
    node = explanation.nodes[0]
    return _Draft(
        f"packets are lost {_format_path(explanation)}",
        "an overloaded or faulty link, a rate limit, or a full conntrack table",
        [observed],
        [f"on {node}: ip -s link", f"on {node}: sudo dmesg | grep -i conntrack"],
    )


def _describe_services(explanation: Explanation, _evidence: Evidence) -> _Draft:
    """Describe nodes from which a new Service does not work."""
    node = explanation.nodes[0]
    kinds = {probe.kind for probe in explanation.probes}
    subject = "Services do" if Kind.API in kinds else "a new Service does"
    state = "missing" if Kind.API in kinds else "out of date"
    return _Draft(
        f"{subject} not work from pods on {_format_sources(explanation)}",
        f"the Service rules of kube-proxy, or of the plugin that replaces it, are {state} there",
        ["the pod behind the Service answers when it is addressed directly"],
        [
            f"kubectl get pods -A -o wide --field-selector spec.nodeName={node}",
            f"on {node}: {_LIST_RULES} | grep -cE 'KUBE-SVC|chain service-'",
        ],
    )


def _describe_api(explanation: Explanation, _evidence: Evidence) -> _Draft:
    """Describe nodes from which the API's Service does not work."""
    return _Draft(
        f"the API's Service fails from pods on {_format_sources(explanation)}",
        "an API server is down, or a firewall on the servers blocks port 6443 for pods",
        diagnose=["kubectl -n default get endpointslices kubernetes"],
    )


def _describe_dns_pod(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe DNS pods that answer no query."""
    pods = list(dict.fromkeys(probe.pod for probe in explanation.probes))
    others = {probe.pod for probe in evidence.results if probe.kind is Kind.DNS}.difference(pods)
    nodes = join_abbreviated([node or "an unknown node" for node in explanation.nodes])
    subject = (
        f"DNS pods {join_abbreviated(pods)} on {nodes} do"
        if pods[1:]
        else f"DNS pod {pods[0]} on {nodes} does"
    )
    namespace, _, name = pods[0].rpartition("/")
    return _Draft(
        f"{subject} not answer queries",
        "the DNS server hangs or is misconfigured, or a rule or a policy blocks its port",
        [f"{format_count(len(others), 'other DNS pod')} did not fail in this way"]
        if others
        else [],
        [
            Reference(name, namespace or "kube-system").kubectl(*verb.split())
            for verb in ("describe pod", "logs")
        ],
    )


def _describe_dns(explanation: Explanation, evidence: Evidence) -> _Draft:
    """Describe nodes from which names are not resolved, although no DNS pod has failed."""
    node = explanation.nodes[0]
    headline = f"DNS lookups fail in pods on {_format_sources(explanation)}"
    if not any(probe.kind is Kind.DNS for probe in evidence.results):
        return _Draft(
            headline,
            "CoreDNS is scaled to zero, cannot start, or runs only on nodes that are down",
            ["there was no pod to query behind the Service at the cluster's DNS address"],
            ["kubectl get services,pods -A -o wide | grep -i dns"],
            fix="bring back the pods of the cluster's DNS",
        )
    return _Draft(
        headline,
        "a rule blocks UDP 53, a node-local DNS cache is down, or `cluster-dns` is wrong",
        diagnose=["kubectl -n kube-system get services", f"on {node}: {_FIREWALL_COMMAND}"],
    )


def _format_sources(explanation: Explanation) -> str:
    """Return the nodes from which the probes fail."""
    return (
        "all nodes"
        if explanation.scope is Scope.EVERYWHERE
        else join_abbreviated(explanation.nodes)
    )


_DESCRIBERS: Final[dict[Symptom, Callable[[Explanation, Evidence], _Draft]]] = {
    Symptom.BLOCKED: _describe_blocked,
    Symptom.TCP: _describe_protocol,
    Symptom.UDP: _describe_protocol,
    Symptom.MTU: _describe_mtu,
    Symptom.HOST: _describe_host,
    Symptom.LOSS: _describe_loss,
    Symptom.SERVICES: _describe_services,
    Symptom.API: _describe_api,
    Symptom.DNS_POD: _describe_dns_pod,
    Symptom.DNS: _describe_dns,
}
