"""The administrator's kubeconfig on the bastion, held against the one that RKE2 wrote.

Only public parts are kept: a URL, digests of certificates. The content is never evidence.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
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
_COPY_AGAIN_HINT = "bring it over from cp01 again (runbook 0 item 9)"


@dataclass(frozen=True, slots=True)
class KubeconfigSummary:
    """The public parts of a kubeconfig: the API's URL, each certificate's SHA-256, its mode."""

    server: str
    digests: dict[str, str]
    mode: str
    owner: str = ""
    location: str = ""  # `host:path`


def query_bastion_kubeconfig(cluster: Cluster) -> Query[KubeconfigSummary | Finding]:
    """The one on the bastion, or why what lies there is none."""
    host, path = (
        cluster.bastion.name,
        cluster.operations.get(bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY),
    )
    if (request := bastion_kubeconfig.build_kubeconfig_request(cluster)) is None:
        keys = f"`operations: {{{bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY}: PATH}}`"
        raise InconclusiveError(
            build_missing_setting_finding(cluster, f"where the kubeconfig lies on {host}", keys)
        )
    output = require_executed((yield request))
    if output.rc == 1 and any(map(_FILE_NOT_FOUND_LINE.fullmatch, output.stderr_text.splitlines())):
        return Finding(f"{path} is not there", where=host, hint=_COPY_AGAIN_HINT)
    if output.rc or output.cut or not _STAT_HEADER_LINE.match(output.stdout):
        seen, why = f"{path} gave no mode and content", format_exit_status(output)
        raise InconclusiveError(
            Finding(seen, where=host, hint=f"on {host}: ls -l {path}", details=[why])
        )
    try:
        there = bastion_kubeconfig.Kubeconfig.from_result(output)
    except TransportError as error:
        return Finding(
            "the kubeconfig is unusable", where=host, details=[str(error)], hint=_COPY_AGAIN_HINT
        )
    return _summarize_kubeconfig(there.admin, there.mode, there.owner)


def query_server_kubeconfig(cluster: Cluster) -> Query[KubeconfigSummary]:
    """The first control plane's own, as it is now."""
    host = cluster.first_control_plane.name
    answer = yield HostCommand(
        host, kubeconfig.READ_RKE2_YAML_COMMAND, cluster.limits.command, secret=True
    )
    try:
        return _summarize_kubeconfig(
            kubeconfig.AdminCertificate.from_rke2_yaml(require_success(answer).stdout, host)
        )
    except TransportError as error:
        seen, look = "RKE2's own kubeconfig is unusable", format_unit_hint(host, "rke2-server")
        raise InconclusiveError(
            Finding(seen, where=host, details=[str(error)], hint=look)
        ) from None


def _summarize_kubeconfig(
    admin: kubeconfig.AdminCertificate, mode: str = "", owner: str = ""
) -> KubeconfigSummary:
    digests = {"CA": admin.authority_digest, "client certificate": admin.certificate_digest}
    return KubeconfigSummary(admin.server, digests, mode, owner, admin.where)


def check_bastion_kubeconfig(
    bastion_copy: KubeconfigSummary | Finding | Unknown,
    server_copy: KubeconfigSummary | Unknown,
    cluster: Cluster,
) -> Findings:
    """The copy is its owner's alone, leads to the VIP, and is what cp01 has as its own now."""
    if isinstance(bastion_copy, Finding):
        return (bastion_copy,)
    found = (
        ()
        if isinstance(bastion_copy, Unknown)
        else _check_kubeconfig_copy(bastion_copy, server_copy, cluster)
    )
    return combine_findings(
        (Finding(each, where=cluster.bastion.name) for each in found),
        list_unknown_reasons(bastion_copy, server_copy),
    )


def _check_kubeconfig_copy(
    bastion_copy: KubeconfigSummary, server_copy: KubeconfigSummary | Unknown, cluster: Cluster
) -> Iterator[str]:
    path, vip = (
        cluster.operations.get(bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY),
        bastion_kubeconfig.get_api_server_url(cluster),
    )
    if bastion_copy.mode != "600":
        look = f"renew it if others had it; on {cluster.bastion.name}: chmod 600 {path}"
        yield Finding(
            f"{path} has mode {excerpt(bastion_copy.mode)}", expected="must be 600", hint=look
        )
    if bastion_copy.server != vip:
        said = f"the kubeconfig leads to {excerpt(bastion_copy.server)}"
        yield Finding(said, expected="must be the VIP", hint=f"write `server: {vip}` in {path}")
    for what, digest in bastion_copy.digests.items():
        if not isinstance(server_copy, Unknown) and digest != server_copy.digests[what]:
            said = f"the kubeconfig has another {what} than {cluster.first_control_plane.name}"
            digests = f"SHA-256 {digest[:12]}…, now {server_copy.digests[what][:12]}…"
            why = f"{path} was taken before the restore or a renewal"
            yield Finding(said, hint=_COPY_AGAIN_HINT, details=[digests, why])
