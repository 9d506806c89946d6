"""Compare the administrator's kubeconfig on the bastion with the one that RKE2 wrote.

Only public parts are kept: the URL and the certificate digests. The content is never saved as
evidence.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, combine_findings
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.host.units import format_unit_hint
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import (
    Unknown,
    excerpt,
    format_exit_status,
    require_executed,
    require_success,
)
from rke2_acceptance.transport.errors import TransportError
from rke2_acceptance.transport.kube import bastion_kubeconfig, kubeconfig

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Query

_FILE_NOT_FOUND_LINE = re.compile(r"stat: cannot .*: No such file or directory")
_STAT_HEADER_LINE = re.compile(rb"[0-7]{1,4} \S+ [a-z ]+\n")
_COPY_AGAIN_HINT = Fix("copy it from cp01 again (runbook 0 item 9)")


@dataclass(frozen=True, slots=True)
class KubeconfigSummary:
    """The public parts of a kubeconfig: the API URL, each certificate's SHA-256 and its mode."""

    server: str
    digests: dict[str, str]
    mode: str
    owner: str = ""
    location: str = ""  # `host:path`


def query_bastion_kubeconfig(cluster: Cluster) -> Query[KubeconfigSummary | Finding]:
    """Return a summary of the bastion's kubeconfig, or a finding if it is missing or invalid."""
    host, path = (
        cluster.admin_host,
        cluster.operations.get(bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY),
    )
    if (request := bastion_kubeconfig.build_kubeconfig_request(cluster)) is None:
        keys = f"`operations: {{{bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY}: PATH}}`"
        raise InconclusiveError(
            build_missing_setting_finding(cluster, f"where the kubeconfig is on {host}", keys)
        )
    output = require_executed((yield request))
    if output.rc == 1 and any(map(_FILE_NOT_FOUND_LINE.fullmatch, output.stderr_text.splitlines())):
        return Finding(f"{path} does not exist", where=host, hint=_COPY_AGAIN_HINT)
    if output.rc or output.cut or not _STAT_HEADER_LINE.match(output.stdout):
        message, reason = f"cannot read the mode and content of {path}", format_exit_status(output)
        raise InconclusiveError(
            Finding(
                message, where=host, hint=Diagnose(f"on {host}: ls -l {path}"), details=[reason]
            )
        )
    try:
        parsed = bastion_kubeconfig.Kubeconfig.from_result(output)
    except TransportError as error:
        return Finding(
            "the kubeconfig is unusable", where=host, details=[str(error)], hint=_COPY_AGAIN_HINT
        )
    return _summarize_kubeconfig(parsed.admin, parsed.mode, parsed.owner)


def query_server_kubeconfig(cluster: Cluster) -> Query[KubeconfigSummary]:
    """Return a summary of the current kubeconfig on the first control-plane node."""
    host = cluster.first_control_plane.name
    result = yield HostCommand(
        host, kubeconfig.READ_RKE2_YAML_COMMAND, cluster.limits.command, secret=True
    )
    try:
        return _summarize_kubeconfig(
            kubeconfig.AdminCertificate.from_rke2_yaml(require_success(result).stdout, host)
        )
    except TransportError as error:
        message, hint = "RKE2's own kubeconfig is unusable", format_unit_hint(host, "rke2-server")
        raise InconclusiveError(
            Finding(message, where=host, details=[str(error)], hint=hint)
        ) from None


def _summarize_kubeconfig(
    admin: kubeconfig.AdminCertificate, mode: str = "", owner: str = ""
) -> KubeconfigSummary:
    """Return a kubeconfig's server, certificate digests, mode and owner, without its key."""
    digests = {"CA": admin.authority_digest, "client certificate": admin.certificate_digest}
    return KubeconfigSummary(admin.server, digests, mode, owner, admin.where)


def check_bastion_kubeconfig(
    bastion_copy: KubeconfigSummary | Finding | Unknown,
    server_copy: KubeconfigSummary | Unknown,
    cluster: Cluster,
) -> Findings:
    """Return findings unless the bastion's kubeconfig is private, current and uses the VIP.

    It is current if its certificates match those on the first control-plane node.
    """
    if isinstance(bastion_copy, Finding):
        return (bastion_copy,)
    problems = (
        ()
        if isinstance(bastion_copy, Unknown)
        else _check_kubeconfig_copy(bastion_copy, server_copy, cluster)
    )
    return combine_findings(
        (Finding(problem, where=cluster.admin_host) for problem in problems),
        list_unknown_reasons(bastion_copy, server_copy),
    )


def _check_kubeconfig_copy(
    bastion_copy: KubeconfigSummary, server_copy: KubeconfigSummary | Unknown, cluster: Cluster
) -> Iterator[str]:
    """Yield a finding for a wrong mode, a wrong server URL and each outdated certificate."""
    path, vip = (
        cluster.operations.get(bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY),
        bastion_kubeconfig.get_api_server_url(cluster),
    )
    if bastion_copy.mode != "600":
        hint = Fix(f"renew it if others could read it; on {cluster.admin_host}: chmod 600 {path}")
        yield Finding(
            f"{path} has mode {excerpt(bastion_copy.mode)}", expected="must be 600", hint=hint
        )
    if bastion_copy.server != vip:
        message = f"the kubeconfig points to {excerpt(bastion_copy.server)}"
        yield Finding(
            message, expected="must be the VIP", hint=Fix(f"set `server: {vip}` in {path}")
        )
    for certificate, digest in bastion_copy.digests.items():
        if not isinstance(server_copy, Unknown) and digest != server_copy.digests[certificate]:
            message = (
                f"the kubeconfig has a different {certificate} than "
                f"{cluster.first_control_plane.name}"
            )
            digests = f"SHA-256 {digest[:12]}…, now {server_copy.digests[certificate][:12]}…"
            reason = f"{path} was copied before the restore or a renewal"
            yield Finding(message, hint=_COPY_AGAIN_HINT, details=[digests, reason])
