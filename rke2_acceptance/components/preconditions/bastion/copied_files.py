"""Checks of the files that provisioning copies: the rendered inventory and secrets in /tmp."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.findings import Finding, Findings, Fix, combine_findings
from rke2_acceptance.queries.host import files
from rke2_acceptance.queries.host.files import parse_sha256sum, quote_path
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.requests import WORKSTATION, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Observer, Query

_TMP_DIRECTORY: Final = "/tmp"  # noqa: S108
_STAT_LINE = re.compile(
    r"(?P<mode>[0-7]{1,4}) (?P<owner>\S+) (?P<changed>\d{1,12}) (?P<kind>[a-z ]+)\n?"
)


@dataclass(frozen=True, slots=True)
class HostsJsonCopy:
    """The bastion's rendered Ansible inventory: its file type, origin and digests."""

    kind: str
    provenance: dict[str, str]
    sha256: str | Unknown
    workstation_sha256: str | Unknown | None  # None if the workstation has no copy


def get_bastion_hosts_json_path(cluster: Cluster) -> str:
    """Return the path of the rendered inventory on the bastion, without expanding `~`."""
    return cluster.operations.get(
        "hosts_json", "~/wetopi-infrastructure/ansible/inventories/prod/hosts.json"
    )


def query_bastion_hosts_json(observer: Observer) -> Query[HostsJsonCopy | None]:
    """Return details of the bastion's rendered inventory, or None if it does not exist."""
    cluster = observer.cluster
    path, workstation_path = (
        quote_path(get_bastion_hosts_json_path(cluster)),
        cluster.controller.get("hosts_json"),
    )
    stat, bastion_result, workstation_result = yield (
        observer.command_on(cluster.admin_host, f"stat -L -c '%a %U %Y %F' {path}"),
        observer.command_on(cluster.admin_host, f"sha256sum {path}"),
        observer.command_on(WORKSTATION, f"sha256sum {shlex.quote(str(workstation_path))}")
        if workstation_path
        else None,
    )
    if files.is_file_missing(require_executed(stat)):
        return None
    mode, owner, changed, kind = parse_stdout(require_success(stat), parse_hosts_json_stat)
    facts = {"mode": mode, "owner": owner, "changed": f"{changed:%Y-%m-%dT%H:%M:%SZ}"}
    digest = value_or_unknown(
        lambda: parse_stdout(require_success(bastion_result), parse_sha256sum)
    )
    workstation_digest = value_or_unknown(lambda: _read_digest(workstation_result))
    facts["how it got there"] = _describe_origin(digest, workstation_digest)
    return HostsJsonCopy(kind, facts, digest, workstation_digest)


def parse_hosts_json_stat(text: str) -> tuple[str, str, datetime, str]:
    """Parse the mode, owner, modification time and type from `stat -L -c '%a %U %Y %F'`."""
    if (match := _STAT_LINE.fullmatch(text)) is None:
        raise ParseError("expected a mode, owner, time and file type")
    try:
        changed = datetime.fromtimestamp(int(match["changed"]), UTC)
    except (ValueError, OverflowError, OSError):
        raise ParseError("the time is invalid") from None
    return match["mode"], match["owner"], changed, match["kind"]


def _read_digest(result: Result | None) -> str | None:
    """Return the digest from a `sha256sum` result, or None if there is no such file."""
    if result is None or files.is_file_missing(require_executed(result)):
        return None
    return parse_stdout(require_success(result), parse_sha256sum)


def _describe_origin(digest: str | Unknown, workstation_digest: str | Unknown | None) -> str:
    """Describe whether the bastion's inventory is a copy of the workstation's."""
    if isinstance(digest, Unknown) or isinstance(workstation_digest, Unknown):
        return "not compared with the workstation's"
    if workstation_digest is None:
        return "the workstation has none to compare it with"
    if workstation_digest == digest:
        return "the same as the workstation's: a copy"
    return "not the same as the workstation's: rendered there, or changed since"


def check_hosts_json_exists(hosts_copy: HostsJsonCopy | None, cluster: Cluster) -> Findings:
    """Return a finding unless hosts.json on the bastion is a non-empty regular file.

    Its content is checked where it is rendered.
    """
    if hosts_copy and hosts_copy.kind == "regular file":
        return ()
    message = (
        f"hosts.json is a {excerpt(hosts_copy.kind)}" if hosts_copy else "hosts.json does not exist"
    )
    hint = "render it there or copy the workstation's over, and record which"
    return (
        Finding(
            message,
            where=cluster.admin_host,
            details=[get_bastion_hosts_json_path(cluster)],
            hint=Fix(hint),
        ),
    )


def query_leftover_secret_files(observer: Observer) -> Query[dict[str, tuple[str, ...] | Unknown]]:
    """Return the kubeconfigs and snapshots in the temporary directories, by host.

    The hosts are the first control-plane node and the workstation.
    """
    cluster = observer.cluster
    snapshot = cluster.names.get("etcd_snapshot", "pre-addons-fase6")
    patterns = ("*kubeconfig*", "rke2.yaml*", f"{snapshot}*")
    names = " -o ".join(f"-name {shlex.quote(pattern)}" for pattern in patterns)
    predicates, workstation_directory = (
        rf"-maxdepth 1 -type f \( {names} \)",
        cluster.controller.get("tmp", _TMP_DIRECTORY),
    )
    results = yield {
        # The trailing slash makes find follow a directory that is a symbolic link.
        host: observer.command_on(host, f"find {shlex.quote(f'{directory}/')} {predicates}")
        for host, directory in (
            (cluster.first_control_plane.name, _TMP_DIRECTORY),
            (WORKSTATION, workstation_directory),
        )
    }
    return {
        host: value_or_unknown(partial(files.read_found_paths, result))
        for host, result in results.items()
    }


def check_no_leftover_secret_files(
    paths_by_host: Mapping[str, tuple[str, ...] | Unknown],
) -> Findings:
    """Return a finding for each kubeconfig or snapshot that remains in a temporary directory."""
    hint = "check that it was copied, then remove it: it gives full access to the cluster"
    findings = (
        Finding(f"{excerpt(path)} was left behind", where=host, hint=Fix(hint))
        for host, paths in paths_by_host.items()
        if not isinstance(paths, Unknown)
        for path in paths
    )
    return combine_findings(findings, list_unknown_reasons(*paths_by_host.values()))
