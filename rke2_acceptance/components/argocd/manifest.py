"""Argo CD's pinned manifest in the bastion's checkout: its digest, and how it splits.

The runbook splits it with awk into two files and counts their documents. Only lines that awk looks
at are asked for; the rule is applied to them here (runbook, phase G, install).
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.argocd.cli import get_pinned_argocd_version
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import (
    ParseError,
    parse_stdout,
    require_executed,
    require_success,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster

LARGE_CRD_NAME: Final = "applicationsets.argoproj.io"
"""The CRD that is too large for a client-side apply."""
_SEPARATOR, _CRD_KIND_LINE = "---", "kind: CustomResourceDefinition"
_LARGE_CRD_NAME_LINE, _API_VERSION_PREFIX = f"  name: {LARGE_CRD_NAME}", "apiVersion:"
SPLIT_LINES_PATTERN: Final = (
    rf"^---$|^{_CRD_KIND_LINE}$|^  name: applicationsets\.argoproj\.io$|^{_API_VERSION_PREFIX}"
)
"""The lines that the runbook's awk and grep look at, for `grep -E`."""
_SHA256SUM_OUTPUT = re.compile(r"\\?(?P<digest>[0-9a-f]{64})  \S.*\n?")
_FILE_NOT_FOUND = re.compile(r"sha256sum: .*: No such file or directory")
_MIN_DIGEST_LENGTH: Final = 8


@dataclass(frozen=True, slots=True)
class ManifestSplit:
    """How many documents the runbook's rule puts where: the large CRD alone, and the rest."""

    large_crd: int
    rest: int


EXPECTED_SPLIT: Final = ManifestSplit(large_crd=1, rest=58)
"""How the pinned manifest splits (runbook, phase G, install)."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """The pinned manifest; its digest is made by the bastion itself."""

    sha256: str
    split: ManifestSplit
    path: str = ""


class ArgoCdManifest(Observer):
    """Argo CD's pinned manifest."""

    @query
    def pinned(self) -> Query[Manifest | None]:
        """What lies in the checkout; None if there is no such file."""
        on, path = (
            partial(self.command_on, self.cluster.bastion.name),
            get_manifest_path(self.cluster),
        )
        digest, marks = yield on(f"sha256sum {path}"), on(f"grep -E '{SPLIT_LINES_PATTERN}' {path}")
        if require_executed(digest).rc == 1 and _FILE_NOT_FOUND.fullmatch(
            "\n".join(digest.stderr_lines)
        ):
            return None
        sha256 = parse_stdout(require_success(digest), parse_digest)
        # grep ends with 1 where no line matches.
        lines = marks if require_executed(marks).rc == 1 else require_success(marks)
        return Manifest(sha256, parse_stdout(lines, parse_manifest_split), path)


def get_manifest_path(cluster: Cluster) -> str:
    """The manifest in the bastion's checkout, `~` not yet resolved."""
    checkout = cluster.operations.get("infrastructure", "~/wetopi-infrastructure")
    version = cluster.versions.get("argocd", "")
    return f"{checkout}/kubernetes/gitops/bootstrap/argocd-install-{version}/install.yaml"


def parse_digest(text: str) -> str:
    """`sha256sum` of one file."""
    if (match := _SHA256SUM_OUTPUT.fullmatch(text)) is None:
        raise ParseError("no SHA-256 of one file")
    return match["digest"]


def parse_manifest_split(text: str) -> ManifestSplit:
    """The marking lines, in order, as the runbook's awk rule sorts them.

    A document goes apart if it is a CRD whose name, after its kind, is the large one's; documents
    are counted by their `apiVersion:`, as the runbook's grep does.
    """
    apart = rest = count = 0
    crd = wanted = False
    for line in (*text.splitlines(), _SEPARATOR):
        if line == _SEPARATOR:
            apart, rest = (apart + count, rest) if wanted else (apart, rest + count)
            count, crd, wanted = 0, False, False
        elif line == _CRD_KIND_LINE:
            crd = True
        elif line == _LARGE_CRD_NAME_LINE:
            wanted = wanted or crd
        elif line.startswith(_API_VERSION_PREFIX):
            count += 1
        else:
            raise ParseError("a line that marks nothing")
    return ManifestSplit(apart, rest)


def check_argocd_manifest(pinned: Manifest | None, cluster: Cluster) -> Findings:
    """The manifest has the recorded SHA-256 and splits as the runbook says (G.10)."""
    # Without a pinned version nobody knows which manifest is meant.
    manifest, path = (
        f"the manifest of Argo CD {get_pinned_argocd_version(cluster)}",
        get_manifest_path(cluster),
    )
    look = "apply nothing from it; is the checkout the reviewed one (E.0)?"
    wrong = partial(Finding, where=cluster.bastion.name, details=[path], hint=look)
    if pinned is None:
        return (wrong(f"{manifest} is not there"),)
    recorded = cluster.names.get("argocd_manifest_sha256", "").lower()
    found, unknown = [], []
    if len(recorded) < _MIN_DIGEST_LENGTH:
        short = f"`names:` has no `argocd_manifest_sha256` of {_MIN_DIGEST_LENGTH} digits or more"
        unknown.append(Finding(short, hint=f"add what docs/gitops.md records to {cluster.source}"))
    elif not pinned.sha256.startswith(recorded):
        rows = [path, f"SHA-256 {pinned.sha256}", f"recorded {recorded}"]
        found.append(wrong(f"{manifest} is not the recorded one", details=rows))
    if pinned.split != EXPECTED_SPLIT:
        splits = (
            f"{manifest} splits into {pinned.split.large_crd} and {pinned.split.rest} documents"
        )
        found.append(
            wrong(splits, expected=f"must be {EXPECTED_SPLIT.large_crd} and {EXPECTED_SPLIT.rest}")
        )
    return combine_findings(found, unknown)
