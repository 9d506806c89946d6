"""Checks of the digest and structure of Argo CD's pinned manifest in the bastion's checkout.

The runbook splits the manifest into two files with awk and counts their documents (phase G,
install). This module fetches only the lines that awk matches and applies the same rule to them.
"""

import re
from dataclasses import dataclass
from functools import partial
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, combine_findings
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.components.argocd.cli import get_pinned_argocd_version
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

LARGE_CRD_NAME: Final = "applicationsets.argoproj.io"
"""The CRD that is too large for a client-side apply."""
_SEPARATOR, _CRD_KIND_LINE = "---", "kind: CustomResourceDefinition"
_LARGE_CRD_NAME_LINE, _API_VERSION_PREFIX = f"  name: {LARGE_CRD_NAME}", "apiVersion:"
SPLIT_LINES_PATTERN: Final = (
    rf"^---$|^{_CRD_KIND_LINE}$|^  name: applicationsets\.argoproj\.io$|^{_API_VERSION_PREFIX}"
)
"""A `grep -E` pattern for the lines that the runbook's awk and grep commands match."""
_SHA256SUM_OUTPUT = re.compile(r"\\?(?P<digest>[0-9a-f]{64})  \S.*\n?")
_FILE_NOT_FOUND = re.compile(r"sha256sum: .*: No such file or directory")
_MIN_DIGEST_LENGTH: Final = 8


@dataclass(frozen=True, slots=True)
class ManifestSplit:
    """The document counts of the runbook's two files: the large CRD, and everything else."""

    large_crd: int
    rest: int


_RUNBOOK_VERSION: Final = "3.4.8"
EXPECTED_SPLIT: Final = ManifestSplit(large_crd=1, rest=58)
"""The document counts of the pinned manifest (runbook, phase G, install)."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """The pinned manifest's digest, as computed on the bastion, and its document counts."""

    sha256: str
    split: ManifestSplit
    path: str = ""


class ArgoCdManifest(Observer):
    """Queries for Argo CD's pinned manifest."""

    @query
    def pinned(self) -> Query[Manifest | None]:
        """Return the digest and document counts of the manifest, or None if the file is missing."""
        on_bastion, path = (
            partial(self.command_on, self.cluster.admin_host),
            get_manifest_path(self.cluster),
        )
        digest, grep_result = yield (
            on_bastion(f"sha256sum {path}"),
            on_bastion(f"grep -E '{SPLIT_LINES_PATTERN}' {path}"),
        )
        if require_executed(digest).rc == 1 and _FILE_NOT_FOUND.fullmatch(
            "\n".join(digest.stderr_lines)
        ):
            return None
        sha256 = parse_stdout(require_success(digest), parse_digest)
        # grep exits 1 if no line matches.
        lines = (
            grep_result if require_executed(grep_result).rc == 1 else require_success(grep_result)
        )
        return Manifest(sha256, parse_stdout(lines, parse_manifest_split), path)


def get_manifest_path(cluster: Cluster) -> str:
    """Return the manifest's path in the bastion's checkout, with `~` not expanded."""
    checkout = cluster.operations.get("infrastructure", "~/wetopi-infrastructure")
    version = cluster.versions.get("argocd", "")
    return f"{checkout}/kubernetes/gitops/bootstrap/argocd-install-{version}/install.yaml"


def parse_digest(text: str) -> str:
    """Parse the output of `sha256sum` for one file and return the digest."""
    if (match := _SHA256SUM_OUTPUT.fullmatch(text)) is None:
        raise ParseError("expected the SHA-256 of one file")
    return match["digest"]


def parse_manifest_split(text: str) -> ManifestSplit:
    """Count the documents of each part by applying the runbook's awk rule to the matched lines.

    A document is split off if its `kind` line says CRD and the large CRD's name follows. Documents
    are counted by their `apiVersion:` lines, as the runbook's grep does.
    """
    large_crd = rest = count = 0
    is_crd = is_large_crd = False
    for line in (*text.splitlines(), _SEPARATOR):
        if line == _SEPARATOR:
            large_crd, rest = (
                (large_crd + count, rest) if is_large_crd else (large_crd, rest + count)
            )
            count, is_crd, is_large_crd = 0, False, False
        elif line == _CRD_KIND_LINE:
            is_crd = True
        elif line == _LARGE_CRD_NAME_LINE:
            is_large_crd = is_large_crd or is_crd
        elif line.startswith(_API_VERSION_PREFIX):
            count += 1
        else:
            raise ParseError("a line does not match the split pattern")
    return ManifestSplit(large_crd, rest)


def check_argocd_manifest(pinned: Manifest | None, cluster: Cluster) -> Findings:
    """Return findings unless the manifest has the recorded SHA-256 and document counts (G.10)."""
    # Without a pinned version the manifest's path is unknown.
    manifest, path = (
        f"the manifest of Argo CD {get_pinned_argocd_version(cluster)}",
        get_manifest_path(cluster),
    )
    hint = Hint("apply nothing from it; is the checkout the reviewed one (E.0)?")
    build_finding = partial(Finding, where=cluster.admin_host, details=[path], hint=hint)
    if pinned is None:
        return (build_finding(f"{manifest} does not exist"),)
    recorded = cluster.names.get("argocd_manifest_sha256", "").lower()
    findings, unknown = [], []
    if len(recorded) < _MIN_DIGEST_LENGTH:
        message = f"`names:` has no `argocd_manifest_sha256` of {_MIN_DIGEST_LENGTH} digits or more"
        page = "the infrastructure repository's docs/gitops.md"
        hint = Fix(f"copy the digest from {page} to {cluster.source}")
        unknown.append(Finding(message, hint=hint))
    elif not pinned.sha256.startswith(recorded):
        details = [path, f"SHA-256 {pinned.sha256}", f"recorded {recorded}"]
        findings.append(
            build_finding(f"{manifest} does not have the recorded SHA-256", details=details)
        )
    expected = EXPECTED_SPLIT
    if get_pinned_argocd_version(cluster).removeprefix("v") != _RUNBOOK_VERSION:
        # Another release has another number of documents, which its SHA-256 already covers.
        expected = ManifestSplit(EXPECTED_SPLIT.large_crd, pinned.split.rest)
    if pinned.split != expected:
        split_message = (
            f"{manifest} splits into {pinned.split.large_crd} and {pinned.split.rest} documents"
        )
        findings.append(
            build_finding(
                split_message,
                expected=f"expected {expected.large_crd} and {expected.rest}",
            )
        )
    return combine_findings(findings, unknown)
