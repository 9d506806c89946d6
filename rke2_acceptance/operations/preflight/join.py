"""Checks that a machine can join: the server's address and CA, the proxy, and the node's name."""

import base64
import hashlib
import re
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from rke2_acceptance.cluster.inventory.access import Endpoint
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.kube.configuration import Secret
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode, parse_node
from rke2_acceptance.cluster.queries.kube.objects import parse_response_or_none
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.common.findings.repairs import Effect, Precondition
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.nodes.setting_keys import BOOLEANS, get_items, get_value
from rke2_acceptance.components.nodes.setting_values import quote_value, reveal_value
from rke2_acceptance.components.nodes.start_rules.node_password import (
    PASSWORD_PATH,
    is_rejected,
)
from rke2_acceptance.components.nodes.start_rules.server_url import check_join_url, split_url
from rke2_acceptance.components.nodes.start_rules.settings_on_disk import covers_name
from rke2_acceptance.operations.preflight.comparisons import get_node_name, is_valid_node_name
from rke2_acceptance.operations.preflight.curl import fetch, find_proxy, get_variable
from rke2_acceptance.procedures.rolls.version import Rke2Version
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.etcd.etcd import Member, MemberList
lazy from rke2_acceptance.operations.preflight.curl import Response
lazy from rke2_acceptance.operations.preflight.machines import Machine

_AGENT_URL: Final = "https://127.0.0.1:6444/cacerts"
_CHECKS_NAMES_SINCE: Final = Rke2Version.parse("v1.28.1+rke2r1")
_CERTIFICATE: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([\sA-Za-z0-9+/=]+)-----END")


def get_supervisor(machine: Machine) -> tuple[str, int]:
    """Return the host and the port in the machine's `server`, or else "" and 0."""
    return split_url(get_value(machine.settings, "server"))


def check_url(cluster: Cluster, machine: Machine, first: Machine | None) -> Iterator[Finding]:
    """Yield a finding unless the machine's `server` can be the supervisor of another host."""
    peer = first.node if first else cluster.first_control_plane
    if first and first.address:
        peer = replace(peer, address=first.address)
    # An SSH alias says nothing about the names by which the machine knows itself.
    addresses = (machine.address,) if machine.address else ()
    node = replace(
        machine.node, address=machine.identity.get("name", ""), other_addresses=addresses
    )
    for finding in check_join_url(cluster, node, machine.startup, peer):
        if machine is first and finding.level is Level.FAIL:
            yield Finding(finding, hint=_advise_founding(first))
        else:
            yield finding


def has_other_supervisor(cluster: Cluster, machine: Machine, first: Machine | None) -> bool:
    """Return whether the machine has a `server` that is worth asking."""
    return all(finding.level is Level.WARN for finding in check_url(cluster, machine, first))


def _advise_founding(first: Machine) -> Fix:
    """Return the advice for a cluster all of whose servers have `server`."""
    advice = f"Remove `server` from {first.name}, unless these hosts join a running cluster."
    return Fix(advice, Effect.HARMLESS)


def fetch_authority(cluster: Cluster, machine: Machine) -> Query[Response]:
    """Fetch the cluster's CA from the machine's `server`, as RKE2 does first of all."""
    url = f"https://{Endpoint(*get_supervisor(machine))}/cacerts"
    return fetch(cluster, machine, url, "-k", may_use_proxy=_joins_through_proxy(machine))


def _joins_through_proxy(machine: Machine) -> bool:
    """Return whether RKE2 reaches `server` through a proxy. Only an agent can, and on request."""
    is_allowed = BOOLEANS.get(machine.environment.get("RKE2_AGENT_HTTP_PROXY_ALLOWED", ""), False)
    has_proxy = bool(find_proxy(machine, *get_supervisor(machine)))
    return is_allowed and has_proxy and not machine.host.is_server


def check_certificate(cluster: Cluster, machine: Machine, authority: bytes) -> Query[list[Finding]]:
    """Return a finding unless the CA that `server` has sent verifies its certificate."""
    if _joins_through_proxy(machine):
        return [Finding("a proxy is in between", code="tls-san", level=Level.UNKNOWN)]
    address = Endpoint(*get_supervisor(machine))
    request = [f"https://{address}/cacerts"]
    if not machine.host.is_server:
        # An agent verifies the address of its own load balancer, and not the name in `server`.
        request = [_AGENT_URL, "--connect-to", f"::{address}"]
    response = yield from fetch(
        cluster, machine, *request, may_use_proxy=False, authority=authority
    )
    if response.is_untrusted:
        # RKE2 also accepts a certificate that the host itself trusts.
        if (yield from fetch(cluster, machine, *request, may_use_proxy=False)).status:
            return []
        observed = f"its `server`, {address}, has a certificate that RKE2 would reject"
        return [Finding(observed, code="tls-san", details=[response.summary])]
    if not response.status:
        return [Finding(response.summary, code="tls-san", level=Level.UNKNOWN)]
    return []


def list_authority_hashes(bundle: bytes) -> set[str]:
    """Return the hashes that a token may have for a CA: that of its file, or that of its root."""
    certificates = _CERTIFICATE.findall(bundle)
    hashes = {hashlib.sha256(bundle).hexdigest()} if certificates else set()
    for certificate in certificates[1:]:
        with suppress(ValueError):
            hashes.add(hashlib.sha256(base64.b64decode(certificate)).hexdigest())
    return hashes


def is_yet_to_found(first: Machine) -> bool:
    """Return whether the first server is known to create a new CA when it starts."""
    is_founder = first.has_settings and not get_value(first.settings, "server")
    has_datastore = bool(get_value(first.settings, "datastore-endpoint"))
    return is_founder and not (has_datastore or first.host.is_running or first.authority.exists)


def check_authority(
    machine: Machine, first: Machine | None, response: Response
) -> Iterator[Finding]:
    """Yield a finding unless `server` answers with the CA of the token and of the first server."""
    address = Endpoint(*get_supervisor(machine))
    hashes = list_authority_hashes(response.body) if response.status == 200 else set()
    token = machine.tokens.get("token")
    in_token = token.authority if token else ""
    expected = list_authority_hashes(first.authority.data) if first else set()
    if not hashes:
        yield from _check_silence(machine, first, response)
        if in_token and first and is_yet_to_found(first):
            yield Finding(
                f"its token has the hash of a CA, but {first.name} has yet to create its own",
                code="token",
                hint=Fix("Remove the token's start, up to `::server:`.", Effect.HARMLESS),
            )
    elif first and (is_yet_to_found(first) or (expected and expected.isdisjoint(hashes))):
        observed = f"its `server`, {address}, belongs to another cluster than {first.name}"
        yield Finding(observed, code="server-ca")
    elif in_token and in_token not in hashes:
        observed = f"its `server`, {address}, has another CA than the one in its token"
        yield Finding(observed, code="server-ca")


def _check_silence(
    machine: Machine, first: Machine | None, response: Response
) -> Iterator[Finding]:
    """Yield a finding about a `server` that has not answered with a CA."""
    address = Endpoint(*get_supervisor(machine))
    finding = Finding(
        f"its `server`, {address}, does not answer with the cluster's CA",
        code="server-unreachable",
        details=[response.summary],
    )
    if response.is_unresolved or (first and first.host.is_running):
        yield finding
    elif first and get_value(first.settings, "server"):
        details = (*finding.details, "every server has `server`, so none will found the cluster")
        yield finding.copy_with(details=details, hint=_advise_founding(first))
    else:
        # A VIP or a load balancer is silent too until then.
        yield Finding("no server is known to run yet", code=finding.code, level=Level.UNKNOWN)


def check_server_is_known(machine: Machine, servers: Sequence[Machine]) -> Iterator[Finding]:
    """Yield a finding if `server` will not be among the names in the servers' certificates."""
    host, _ = get_supervisor(machine)
    names = []
    for server in servers:
        settings = server.settings
        version = server.host.version
        # Such a server adds any name that it is asked for, and a cloud provider adds addresses.
        is_lenient = get_value(settings, "tls-san-security") == "false"
        is_old = version is not None and version < _CHECKS_NAMES_SINCE
        if is_lenient or is_old or "cloud-provider-name" in settings:
            return
        names += [server.identity.get("name", ""), get_node_name(server), str(server.address)]
        # Without `node-ip`, RKE2 adds an IPv6 address of its own choice.
        with suppress(ParseError):
            addresses = server.host.facts.addresses
            names += (str(address.ip) for address in addresses if address.version == 6)
        for key in ("node-ip", "node-external-ip", "advertise-address", "bind-address"):
            names += get_items(settings, key)
        # The machine's own `tls-san` has no effect until it has joined.
        if server is not machine:
            names += get_items(settings, "tls-san")
    if not covers_name(map(reveal_value, names), host):
        # An agent connects through its own load balancer, and so does not verify the name.
        yield Finding(
            f"its `server`, {host}, is neither a server's own address nor in a `tls-san`",
            code="tls-san",
            level=Level.FAIL if machine.host.is_server else Level.WARN,
        )


def check_no_proxy(
    cluster: Cluster, machine: Machine, peers: Sequence[Machine]
) -> Iterator[Finding]:
    """Yield a warning if RKE2 would reach other nodes or its `server` through its unit's proxy."""
    if not get_variable(machine, "https_proxy"):
        return
    port = cluster.network.supervisor_port
    targets = [get_supervisor(machine), *((str(peer.address or ""), port) for peer in peers)]
    if hosts := sorted(
        {host for host, port in targets if host and find_proxy(machine, host, port)}
    ):
        yield Finding(
            f"its unit has a proxy, and NO_PROXY lacks {format_first_names(hosts, 5)}",
            code="no-proxy",
            level=Level.WARN,
        )


def check_still_member(machine: Machine, members: MemberList | None) -> Iterator[Finding]:
    """Yield a finding if etcd has removed the member whose database the stopped server has."""
    if not machine.has_tombstone:
        if members is None:
            reason = "the members of the running etcd could not be read"
            yield Finding(reason, code="etcd-member-removed", level=Level.UNKNOWN)
            return
        addresses = {str(address.ip) for address in machine.host.facts.addresses}
        name = reveal_value(get_node_name(machine))
        for member in members.members:
            has_address = any(split_url(url)[0] in addresses for url in member.peer_urls)
            if has_address or (name and member.name.rpartition("-")[0] == name):
                return
    # With a tombstone, RKE2 moves the database aside by itself and joins through `server`.
    will_rejoin = machine.has_tombstone and bool(get_value(machine.settings, "server"))
    yield Finding(
        "etcd has removed its member, so its database cannot be used again",
        code="etcd-member-removed",
        level=Level.WARN if will_rejoin else Level.FAIL,
    )


def check_member_can_be_added(
    machine: Machine, members: Iterable[tuple[Member, bool]]
) -> Iterator[Finding]:
    """Yield a finding if etcd has a learner or a dead voter. Each pair says if it responds."""
    obstacles = []
    for member, responds in members:
        is_own = any(split_url(url)[0] == str(machine.address) for url in member.peer_urls)
        name = excerpt(member.name or f"{member.id:x}")
        if member.learner and is_own:
            # An earlier start has added this server already.
            return
        if member.learner:
            obstacles.append(f"{name} is still a learner")
        elif not responds:
            obstacles.append(f"the voter {name} does not respond")
    if obstacles:
        observed = f"etcd would refuse it as a new member, because {' and '.join(obstacles)}"
        yield Finding(observed, code="etcd-refuses-member")


def list_name_requests(cluster: Cluster, name: str) -> list[KubeGet]:
    """Return the requests for the Node and the node password with this name."""
    secret = Secret.path_of(f"{name}.node-password.rke2", "kube-system")
    timeout = cluster.limits.kubectl
    return [KubeGet(RegisteredNode.path_of(name), timeout), KubeGet(secret, timeout, secret=True)]


def check_name_is_free(cluster: Cluster, machine: Machine) -> Generator[Any, Any]:
    """Yield a finding if the cluster has given the machine's node name to another machine."""
    if not is_valid_node_name(label := get_node_name(machine)):
        return
    name = reveal_value(label).lower()
    node_response, secret_response = yield list_name_requests(cluster, name)
    node = parse_response_or_none(node_response, parse_node)
    owner = node.status.node_info.machine_id if node else ""
    if owner and owner != machine.identity.get("id"):
        observed = f"the cluster already has a Node {quote_value(label)} from another machine"
    elif is_rejected(machine.password, secret_response):
        observed = f"the cluster has a password for {quote_value(label)} that {PASSWORD_PATH} lacks"
    else:
        return
    # Deleting a Node also removes its etcd member, so the operator must be sure that it is gone.
    removal = (
        f"delete node {name}" if node else f"-n kube-system delete secret {name}.node-password.rke2"
    )
    advice = f"Set another `node-name` in {machine.startup.locate('node-name')}."
    condition = "Or, only if the old machine is gone for good"
    if node and str(machine.address) in node.internal_addresses:
        advice = (
            "That Node has this host's address, so the host was probably rebuilt. Keep its name."
        )
        condition = "Only if the old machine is gone for good"
    requires = [Precondition.ETCD_HAS_MAJORITY] if node and node.runs_etcd else []
    otherwise = 'See "An etcd member is dead for good" in docs/troubleshooting.md.'
    yield Finding(
        observed,
        code="name-taken",
        fix=(
            Fix(advice, Effect.HARMLESS),
            Fix(
                f"{condition}: kubectl {removal}",
                Effect.CHANGES_ETCD,
                requires=requires,
                otherwise=otherwise,
            ),
        ),
        # Settings that are still to be written may have `node-name`.
        level=Level.FAIL if machine.has_settings else Level.WARN,
    )
