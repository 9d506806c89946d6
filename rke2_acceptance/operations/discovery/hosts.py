"""Asks hosts which machine they are, and asks the login server for the list of nodes."""

import re
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import urlsplit

from rke2_acceptance.cluster.inventory.access import Rke2Paths
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.iproute import parse_oneline_addresses
from rke2_acceptance.cluster.queries.kube.kubectl import build_kubectl_get, parse_kubectl_result
from rke2_acceptance.cluster.queries.kube.lists import read_pages, request_list
from rke2_acceptance.cluster.queries.kube.model import decode_page
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.objects import parse_response
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    is_sudo_password_required,
    parse_stdout,
    require_executed,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.identity import (
    build_kube_system_command,
    build_kube_system_request,
    parse_kube_system_uid,
)
from rke2_acceptance.components.nodes.setting_values import describe_value
from rke2_acceptance.components.nodes.startup import Startup, build_startup_request
from rke2_acceptance.operations.health.detection import parse_host, parse_path, read_paths
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import Client, Request, Result
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_SEPARATOR: Final = "---"
_COMMAND: Final = f"; echo {_SEPARATOR}; ".join(
    (
        "cat /etc/machine-id",
        "ip -o addr show",
        (
            "systemctl show -p Id,LoadState,ActiveState,UnitFileState,ExecStart"
            " rke2-server rke2-agent keepalived; true"
        ),
    )
)


@dataclass(frozen=True, slots=True)
class HostFacts:
    """What a host says about itself.

    Attributes:
        addresses: The addresses of its interfaces. There are none if `ip` is not installed.
        units: The properties of the RKE2 and keepalived units, by their names.
    """

    machine_id: str
    addresses: frozenset[str]
    units: dict[str, dict[str, str]]

    def uses(self, unit: str) -> bool:
        """Return whether the unit runs or is meant to. A package may install it unused."""
        properties = self.units.get(unit, {})
        return (
            properties.get("ActiveState", "inactive") != "inactive"
            or properties.get("UnitFileState") == "enabled"
        )

    def has_installed(self, unit: str) -> bool:
        """Return whether systemd knows the unit."""
        return self.units.get(unit, {}).get("LoadState", "not-found") != "not-found"

    def read_prefix(self, unit: str) -> str | None:
        """Return the directory that contains the unit's `bin/rke2`, or None if it names none.

        Raises:
            ParseError: The directory is not safe to use in a command.
        """
        match = re.search(r"path=(.+?)/bin/rke2 ;", self.units.get(unit, {}).get("ExecStart", ""))
        return parse_path(match[1]) if match else None


def build_facts_request(cluster: Cluster, host: str) -> HostCommand:
    """Return the command whose result `read_host_facts` interprets."""
    return HostCommand(host, _COMMAND, cluster.limits.command)


def read_host_facts(result: Result) -> HostFacts:
    """Return the facts in the command's result, or raise `InconclusiveError`."""
    return parse_stdout(require_executed(result), parse_host_facts)


def parse_host_facts(text: str) -> HostFacts:
    """Parse the output of the command that `build_facts_request` returns."""
    sections = text.split(f"{_SEPARATOR}\n")
    if len(sections) != _COMMAND.count(_SEPARATOR) + 1:
        raise ParseError("expected a machine ID, addresses and units")
    machine_id, addresses, unit_properties = sections
    blocks = [
        dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        for block in unit_properties.split("\n\n")
    ]
    units = {block["Id"].removesuffix(".service"): block for block in blocks if "Id" in block}
    if not units:
        raise ParseError("systemctl described no unit")
    return HostFacts(machine_id.strip(), parse_oneline_addresses(addresses), units)


class ApiUnavailableError(InconclusiveError):
    """The login worked, but the server's API did not list the nodes.

    Attributes:
        facts: What the server says about itself.
        paths: The paths in its settings.
    """

    def __init__(self, reason: str, facts: HostFacts, paths: Rke2Paths) -> None:
        super().__init__(reason)
        self.facts = facts
        self.paths = paths


class EtcdOnlyLoginError(ApiUnavailableError):
    """The login server has no API server, which says nothing about the cluster's API."""


class AgentLoginError(InconclusiveError):
    """The login and sudo worked, but the host is an agent, which cannot list the nodes."""


@dataclass(frozen=True, slots=True)
class LoginServer:
    """What the named server knows.

    Attributes:
        facts: What it says about itself.
        nodes: The cluster's Node objects.
        cluster_uid: The UID of the namespace kube-system, which identifies the cluster.
    """

    facts: HostFacts
    nodes: list[RegisteredNode]
    cluster_uid: str


def query_login_server(
    seed: Cluster, client: RemoteClient, *, expects_outage: bool = False
) -> LoginServer:
    """Return what the only node of `seed` knows about its cluster.

    kubectl runs at its default path together with the first command, which saves round trips on
    most clusters. If an outage is expected, it runs only after a quicker test of etcd.

    Raises:
        InconclusiveError: The host is unreachable, is no RKE2 server, or refuses sudo.
        AgentLoginError: It is an agent.
        ApiUnavailableError: Its API did not answer.
    """
    server = seed.first_control_plane
    facts_request = build_facts_request(seed, server.name)
    settings_request = build_startup_request(seed, server)
    early_requests = [] if expects_outage else _list_kubectl_requests(seed)
    results = client.send([facts_request, settings_request, *early_requests])
    facts = read_host_facts(results[facts_request])
    if not (facts.has_installed("rke2-server") or facts.has_installed("rke2-agent")):
        observed = f"{server.name} has no RKE2: systemd knows neither rke2-server nor rke2-agent"
        raise InconclusiveError(Finding(observed, hint=Fix("name one of the cluster's servers")))
    is_agent = not facts.uses("rke2-server") and (
        facts.uses("rke2-agent") or not facts.has_installed("rke2-server")
    )
    try:
        require_executed(results[settings_request])
    except InconclusiveError as error:
        if is_agent:
            raise _build_wrong_role_error(server.name, "an agent", {}) from None
        result = results[settings_request]
        if not isinstance(result, CommandResult) or is_sudo_password_required(result):
            raise
        hint = Fix("log in as root, or as a user who may use sudo")
        raise InconclusiveError(Finding(str(error), hint=hint)) from None
    settings = _read_settings(seed, client)
    if is_agent:
        raise AgentLoginError(str(_build_wrong_role_error(server.name, "an agent", settings)))
    try:
        paths = read_paths(settings)
    except ParseError as error:
        raise InconclusiveError(Finding(str(error), where=server.name)) from None
    if paths != Rke2Paths():
        client.extend(seed := replace(seed, nodes=(replace(server, paths=paths),)))
        client.refresh(early_requests)
    try:
        if expects_outage:
            _require_etcd_not_failed(seed, client)
        return LoginServer(facts, *_list_nodes(seed, client))
    except InconclusiveError as error:
        if settings.get("disable-apiserver", [""])[-1] == "true":
            wrong_role = _build_wrong_role_error(server.name, "an etcd-only server", {})
            raise EtcdOnlyLoginError(str(wrong_role), facts, paths) from None
        failure = Finding(str(error))
        reason = Finding(
            f"the Kubernetes API on {server.name} did not list the nodes",
            details=[failure.observed],
            diagnose=[f"on {server.name}: sudo journalctl -u rke2-server -n 50"],
            fix=failure.fix,
        )
        raise ApiUnavailableError(reason, facts, paths) from None


def _require_etcd_not_failed(seed: Cluster, client: Client) -> None:
    """Raise `InconclusiveError` if the API server runs without etcd, where lists only time out."""
    try:
        readyz = Api(seed, client).local_response(seed.first_control_plane, "/readyz")
    except InconclusiveError:
        return
    if "[-]etcd " in readyz.body:
        raise InconclusiveError("its /readyz reports that etcd has failed")


def _list_kubectl_requests(seed: Cluster) -> list[Request]:
    """Return the commands that list the nodes and identify the cluster."""
    return [
        build_kubectl_get(seed, "nodes"),
        build_kube_system_command(seed, seed.first_control_plane),
    ]


def _list_nodes(seed: Cluster, client: RemoteClient) -> tuple[list[RegisteredNode], str]:
    """Return the Node objects and the cluster's UID, from kubectl or else from the API itself.

    kubectl fails if the settings that move its directory cannot be read, or if a large cluster's
    list exceeds the read cap.
    """
    nodes, namespace = client.send(_list_kubectl_requests(seed)).values()
    try:
        return (
            parse_kubectl_result(nodes, lambda text: decode_page(text, RegisteredNode).items),
            parse_kubectl_result(namespace, parse_kube_system_uid),
        )
    except InconclusiveError:
        namespace_request = build_kube_system_request(seed)
        requests = [request_list(seed, RegisteredNode.path), namespace_request]
        nodes, namespace = client.send(requests).values()
        return (
            list(read_pages(client, nodes, RegisteredNode)),
            parse_response(namespace, parse_kube_system_uid),
        )


def _read_settings(seed: Cluster, client: Client) -> dict[str, list[str]]:
    """Return the server's settings, or none if its files cannot be read.

    The settings only help to find kubectl. The Node objects then report each node's real paths.
    """
    try:
        values = Startup(seed, client).settings(seed.first_control_plane).values
    except InconclusiveError:
        return {}
    return {key: list(map(describe_value, value)) for key, value in values.items() if any(value)}


def _build_wrong_role_error(
    host: str, role: str, settings: dict[str, list[str]]
) -> InconclusiveError:
    """Return the error for a login to a node that has no API server."""
    try:
        joined = parse_host(urlsplit(settings.get("server", [""])[-1]).hostname or "")
    except ValueError:
        joined = None
    return InconclusiveError(
        Finding(
            f"{host} is {role}, so it cannot list the cluster's nodes",
            details=[f"it has joined the cluster through {joined}"] if joined else [],
            hint=Fix("pass --ssh a server that runs the Kubernetes API"),
        )
    )
