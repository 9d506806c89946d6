"""Files that provisioning leaves: the rendered inventory, and copies of secrets in /tmp."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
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
    """The rendered Ansible inventory on the bastion: `stat`'s word for it, and its record."""

    kind: str
    provenance: dict[str, str]
    sha256: str | Unknown
    workstation_sha256: str | Unknown | None  # None if the workstation has no copy


def get_bastion_hosts_json_path(cluster: Cluster) -> str:
    """Where the rendered inventory lies on the bastion, `~` not yet resolved."""
    return cluster.operations.get(
        "hosts_json", "~/wetopi-infrastructure/ansible/inventories/prod/hosts.json"
    )


def query_bastion_hosts_json(observer: Observer) -> Query[HostsJsonCopy | None]:
    """The rendered inventory on the bastion; None if there is none."""
    cluster = observer.cluster
    path, own = (
        quote_path(get_bastion_hosts_json_path(cluster)),
        cluster.controller.get("hosts_json"),
    )
    stat, there, here = yield (
        observer.command_on(cluster.bastion.name, f"stat -L -c '%a %U %Y %F' {path}"),
        observer.command_on(cluster.bastion.name, f"sha256sum {path}"),
        observer.command_on(WORKSTATION, f"sha256sum {shlex.quote(str(own))}") if own else None,
    )
    if files.is_file_missing(require_executed(stat)):
        return None
    mode, owner, changed, kind = parse_stdout(require_success(stat), parse_hosts_json_stat)
    facts = {"mode": mode, "owner": owner, "changed": f"{changed:%Y-%m-%dT%H:%M:%SZ}"}
    digest = value_or_unknown(lambda: parse_stdout(require_success(there), parse_sha256sum))
    workstation_digest = value_or_unknown(lambda: _read_digest(here))
    facts["how it got there"] = _describe_origin(digest, workstation_digest)
    return HostsJsonCopy(kind, facts, digest, workstation_digest)


def parse_hosts_json_stat(text: str) -> tuple[str, str, datetime, str]:
    """Mode, owner, time of change and kind by `stat -L -c '%a %U %Y %F'`."""
    if (match := _STAT_LINE.fullmatch(text)) is None:
        raise ParseError("not mode, owner, time and kind")
    try:
        changed = datetime.fromtimestamp(int(match["changed"]), UTC)
    except (ValueError, OverflowError, OSError):
        raise ParseError("the time is none") from None
    return match["mode"], match["owner"], changed, match["kind"]


def _read_digest(result: Result | None) -> str | None:
    if result is None or files.is_file_missing(require_executed(result)):
        return None
    return parse_stdout(require_success(result), parse_sha256sum)


def _describe_origin(digest: str | Unknown, workstation_digest: str | Unknown | None) -> str:
    if isinstance(digest, Unknown) or isinstance(workstation_digest, Unknown):
        return "not compared with the controller's"
    if workstation_digest is None:
        return "the controller has none to compare it with"
    if workstation_digest == digest:
        return "the same as the controller's: a copy"
    return "not the same as the controller's: rendered there, or changed since"


def check_hosts_json_exists(hosts_copy: HostsJsonCopy | None, cluster: Cluster) -> Findings:
    """It is a file with content; what it says is judged where it is rendered."""
    if hosts_copy and hosts_copy.kind == "regular file":
        return ()
    said = (
        f"hosts.json is a {excerpt(hosts_copy.kind)}" if hosts_copy else "hosts.json is not there"
    )
    look = "render it there or copy the controller's over, and record which"
    return (
        Finding(
            said,
            where=cluster.bastion.name,
            details=[get_bastion_hosts_json_path(cluster)],
            hint=look,
        ),
    )


def query_leftover_secret_files(observer: Observer) -> Query[dict[str, tuple[str, ...] | Unknown]]:
    """Kubeconfigs and snapshots in the temporary folders of cp01 and of the controller."""
    cluster = observer.cluster
    snapshot = cluster.names.get("etcd_snapshot", "pre-addons-fase6")
    patterns = ("*kubeconfig*", "rke2.yaml*", f"{snapshot}*")
    names = " -o ".join(f"-name {shlex.quote(each)}" for each in patterns)
    tests, own = (
        rf"-maxdepth 1 -type f \( {names} \)",
        cluster.controller.get("tmp", _TMP_DIRECTORY),
    )
    answers = yield {
        # The slash at the end: a folder that is a link is looked into.
        host: observer.command_on(host, f"find {shlex.quote(f'{folder}/')} {tests}")
        for host, folder in ((cluster.first_control_plane.name, _TMP_DIRECTORY), (WORKSTATION, own))
    }
    return {
        host: value_or_unknown(partial(files.read_found_paths, answer))
        for host, answer in answers.items()
    }


def check_no_leftover_secret_files(
    paths_by_host: Mapping[str, tuple[str, ...] | Unknown],
) -> Findings:
    """No kubeconfig or snapshot lies in a temporary folder."""
    look = "see that it arrived where it belongs, then remove it: whoever reads it has the cluster"
    found = (
        Finding(f"{excerpt(path)} was left behind", where=host, hint=look)
        for host, paths in paths_by_host.items()
        if not isinstance(paths, Unknown)
        for path in paths
    )
    return combine_findings(found, list_unknown_reasons(*paths_by_host.values()))
