"""Helpers that build etcdctl commands, validate their output and report etcd findings."""

import re
import shlex
from collections.abc import Iterable
from typing import Any, Final
from urllib.parse import urlsplit

from rke2_acceptance.cluster.queries.commands import KUBECTL, TLS
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, split_into_findings
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import split_names
from rke2_acceptance.components.etcd.causes import (
    endpoint_cause,
    list_alarm_causes,
)
from rke2_acceptance.components.nodes.listeners import (
    ETCD_CLIENT_PORT,
    LOOPBACK,
    Listeners,
    has_connection_error,
    has_no_output,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.query import Observer, Query
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, Result

DEFAULT_ENDPOINT: Final = f"{LOOPBACK}:{ETCD_CLIENT_PORT}"
# etcd starts before the API, and the kubelet registers such a pod only at a later sync.
_POD_NOT_LISTED: Final = re.compile(r'\(NotFound\): pods "etcd-[^"]+" not found')


def run_etcdctl(
    observer: Observer, node: Node, arguments: str, *, stopped: Node | None = None
) -> Query[Result]:
    """Run a read-only etcdctl command against the node's member, wherever that listens."""

    def build_command(endpoint: str) -> HostCommand:
        return build_etcdctl_command(
            observer.cluster, node.name, arguments, stopped=stopped, endpoint=endpoint
        )

    def is_unreachable(result: CommandResult) -> bool:
        # With --cluster, any output means that this member has answered, and another has not.
        return has_connection_error(result) and (
            "--cluster" not in arguments or has_no_output(result)
        )

    probe = observer.observer_for(Listeners).probe
    return probe.subquery(node, ETCD_CLIENT_PORT, build_command, is_unreachable)


def require_etcdctl_success(result: Result) -> CommandResult:
    """Act as `require_success`, but advise waiting if the API does not list etcd's pod yet."""
    output = require_executed(result)
    try:
        return require_success(output)
    except InconclusiveError as error:
        if not _POD_NOT_LISTED.search(output.stderr_text):
            raise
        (finding,) = split_into_findings(error)
        advice = "if RKE2 has just started there, wait two minutes for the API to list its pods"
        raise InconclusiveError(finding.copy_with(hint=Fix(advice, Effect.HARMLESS))) from None


def format_endpoint_option(endpoint: str) -> str:
    """Return etcdctl's option for an `address:port`, quoted for a shell."""
    return f"--endpoints={shlex.quote(f'https://{endpoint}')}"


def build_etcdctl_command(
    cluster: Cluster,
    node: str,
    arguments: str,
    *,
    stopped: Node | None = None,
    endpoint: str = DEFAULT_ENDPOINT,
) -> HostCommand:
    """Build a command that runs etcdctl in the etcd pod of the given node (handbook 3.2).

    If that node has no API server, kubectl runs on the first one that is not `stopped`.
    """
    host = node
    if any(server.name == node and not server.runs_api_server for server in cluster.etcd_nodes):
        host = min(cluster.api_servers, key=lambda server: server == stopped).name
    command = (
        f"{KUBECTL} -n kube-system exec etcd-{node} -- etcdctl"
        f" {format_endpoint_option(endpoint)} --cacert={TLS}/etcd/server-ca.crt"
        f" --cert={TLS}/etcd/server-client.crt --key={TLS}/etcd/server-client.key "
        f"{arguments} -w json"
    )
    return HostCommand(host, command, cluster.limits.etcd)


def require_valid_etcd_ids(*ids: object) -> None:
    """Raise `ParseError` unless every ID is a non-zero, unsigned 64-bit integer.

    The range exceeds the bounds that msgspec can validate.
    """
    if not all(type(value) is int and 0 < value < 2**64 for value in ids):
        raise ParseError("an ID is not a 64-bit integer")


def find_server_name_by_url(url: str, cluster: Cluster) -> str:
    """Return the name of the server with the URL's address, or an empty string."""
    try:
        host = urlsplit(url).hostname
    except ValueError:
        return ""
    for node in cluster.control_planes:
        if host in {str(address) for address in (node.address, *node.other_addresses)}:
            return node.name
    return ""


def build_etcd_finding(
    observed: str, where: str = "", expected: str = "", details: Iterable[str] = (), **fields: Any
) -> Finding:
    """Build a finding whose hint warns against changes, since a hasty repair can destroy etcd."""
    hint = f"change nothing; {format_unit_hint(where or 'each server', 'rke2-server')}"
    return Finding(
        observed,
        where=where,
        expected=expected,
        details=details,
        hint=Diagnose(hint),
        code=FindingCode.CHANGE_NOTHING,
        suspects=split_names(where),
        **fields,
    )


def build_peer_finding(observed: str, reporter: str, owner: str, url: str, error: str) -> Finding:
    """Build the finding that one server cannot use a member. `owner` is its node, if it has one."""
    return build_etcd_finding(
        observed,
        owner,
        details=[f"{excerpt(url)}: {excerpt(error)}"],
        reporter=reporter,
        symptom_of=(endpoint_cause(url), *list_alarm_causes(error)),
        may_be_effect=not list_alarm_causes(error),
    )
