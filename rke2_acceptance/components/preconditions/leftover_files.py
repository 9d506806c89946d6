"""Finds the kubeconfigs and etcd snapshots that a transfer has left in /tmp (gate E.0)."""

import re
import shlex
from collections.abc import Mapping
from functools import partial
from pathlib import PurePosixPath
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, combine_findings
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.cluster.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.cluster.queries.requests import WORKSTATION, Result
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    excerpt,
    require_executed,
    require_success,
    value_or_unknown,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Observer, Query

_TMP_DIRECTORY: Final = "/tmp"  # noqa: S108
_KUBECONFIG_NAMES: Final = frozenset({"rke2-admin-kubeconfig", "rke2.yaml"})
# A search cannot find the credential in a compressed or encoded copy.
_PACKED_KUBECONFIG: Final = re.compile(
    r"(?:.*kubeconfig|rke2\.yaml)(?:\.\w+)*\.(?:7z|b64|base64|bz2|gz|tgz|xz|zip|zst)"
)
_TEXT_SUFFIXES: Final = frozenset({".json", ".log", ".md", ".out", ".sh", ".sha256", ".txt"})
# The value must follow, because a script that edits a kubeconfig may name the field.
_CREDENTIAL_PATTERN: Final = "(client-key-data|token).?: *.?[A-Za-z0-9:._-]{20}|PRIVATE KEY-"

FileContents = dict[tuple[str, str], bool | Unknown]
"""Whether a file contains a credential, by its host and its path."""


def _get_snapshot_name(cluster: Cluster) -> str:
    """Return the name with which the file of the runbook's etcd snapshot starts."""
    return cluster.names.get("etcd_snapshot", "pre-addons-fase6")


def query_leftover_secret_files(observer: Observer) -> Query[dict[str, tuple[str, ...] | Unknown]]:
    """Return the temporary files that are named like a kubeconfig or the snapshot, by host.

    The hosts are the first server and the workstation.
    """
    cluster = observer.cluster
    snapshot = _get_snapshot_name(cluster)
    patterns = ("*kubeconfig*", "rke2.yaml*", f"{snapshot}*")
    names = " -o ".join(f"-name {shlex.quote(pattern)}" for pattern in patterns)
    predicates = rf"-maxdepth 1 -type f \( {names} \)"
    workstation_directory = cluster.controller.get("tmp", _TMP_DIRECTORY)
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


def query_file_contents(
    observer: Observer, paths_by_host: Mapping[str, tuple[str, ...] | Unknown]
) -> Query[FileContents]:
    """Search for a credential in the files whose names prove nothing. No content is printed."""
    requests = {}
    for host, path in _list_files(paths_by_host):
        if not _is_known_copy(PurePosixPath(path), observer.cluster):
            sudo = "" if host == WORKSTATION else "sudo -n "
            command = shlex.join(["grep", "-q", "-E", "-e", _CREDENTIAL_PATTERN, "--", path])
            requests[host, path] = observer.command_on(host, sudo + command)
    if not requests:
        return {}
    results = yield requests
    return {file: value_or_unknown(partial(_has_match, results[file])) for file in requests}


def _list_files(paths_by_host: Mapping[str, tuple[str, ...] | Unknown]) -> list[tuple[str, str]]:
    """Return the host and the path of each file that was found."""
    return [
        (host, path)
        for host, paths in paths_by_host.items()
        if not isinstance(paths, Unknown)
        for path in paths
    ]


def _is_known_copy(path: PurePosixPath, cluster: Cluster) -> bool:
    """Return whether the file has the name of the admin kubeconfig or of the snapshot."""
    if path.name.startswith(_get_snapshot_name(cluster)):
        return path.suffix not in _TEXT_SUFFIXES
    return path.name in _KUBECONFIG_NAMES or bool(_PACKED_KUBECONFIG.fullmatch(path.name))


def _has_match(result: Result) -> bool:
    """Return whether `grep -q` found a match, or raise `InconclusiveError` if it failed."""
    output = require_executed(result)
    if output.rc == 1:
        return False
    require_success(output)
    return True


def check_no_leftover_secret_files(
    paths_by_host: Mapping[str, tuple[str, ...] | Unknown], contents: FileContents | None = None
) -> Findings:
    """Return a finding for each kubeconfig or snapshot that remains in a temporary directory."""
    is_secret = dict.fromkeys(_list_files(paths_by_host), True) | (contents or {})
    hint = "check that each leftover file was copied, then remove it: it gives full cluster access"
    findings = (
        Finding(f"{excerpt(path)} was left behind", where=host, hint=Fix(hint))
        for host, path in is_secret
        if is_secret[host, path] is True
    )
    unknown = list_unknown_reasons(*paths_by_host.values(), *is_secret.values())
    return combine_findings(findings, unknown)


def list_leftover_warnings(contents: FileContents) -> list[str]:
    """Return a warning for each file that is only named like a secret. It may be an archive."""
    return [
        f"{host}: {excerpt(path)} is named like a kubeconfig or a snapshot, but no credential "
        "was found in it; remove it if it is a copy"
        for (host, path), has_credential in contents.items()
        if has_credential is False
    ]
