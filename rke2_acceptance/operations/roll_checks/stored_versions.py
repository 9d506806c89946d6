"""Checks that the target's chart of snapshot CRDs still has the versions that were stored.

The API server refuses a CRD that lacks a version in its `status.storedVersions`. The Helm upgrade
then fails, and the failure policy `reinstall` uninstalls the chart, which deletes all six CRDs and
their objects.
"""

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, require_no_findings
from rke2_acceptance.cluster.queries.kube.custom_resources import (
    CustomResourceDefinition,
    HelmChart,
)
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_objects, request_list
from rke2_acceptance.cluster.queries.kube.model import parse_object
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.objects import is_forbidden, parse_response_or_none
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.components.control_plane.charts import is_disabled
from rke2_acceptance.operations.roll_checks.target import get_target
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.releases import load_releases
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.records.applylog.health.results import WHOLE_CHECK
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_GATE: Final = "before.stored-versions"
_GATE_HAS_RUN: Final = "stored_versions_checked"
"""The key that `before` saves with the roll, and that a roll of an earlier release lacks."""
_CHART: Final = "rke2-snapshot-controller-crd"
_DROPPED_VERSION: Final = "v1alpha1"
_LATER_VERSIONS: Final = ("v1beta1", "v1beta2", "v1")
_CRD_NAMES: Final = tuple(
    f"{plural}.groupsnapshot.storage.k8s.io"
    for plural in (
        "volumegroupsnapshotclasses",
        "volumegroupsnapshotcontents",
        "volumegroupsnapshots",
    )
)
_MINORS_WITH_ONLY_ALPHA: Final = (30, 31, 32)
"""The minor versions in which a release had no other version of these CRDs."""


def catch_up_on_stored_versions(roll: RollContext) -> None:
    """Run the check before the first node if the release that opened the roll did not have it."""
    state = roll.state
    is_due = not state.facts.get(_GATE_HAS_RUN) and not state.list_nodes(NodeStatus.PASSED)
    if state.kind is RollKind.UPGRADE and is_due:
        findings = replace(roll, acceptable=False).evaluate(check_stored_versions)
        # Whoever has accepted the whole gate did not know of this loss.
        require_no_findings(roll.drop_accepted(findings, by_name_only=True))


def check_stored_versions(roll: RollContext) -> Query[Findings]:
    """Return a finding if a CRD has stored a version that the target's chart lacks."""
    roll.saved[_GATE_HAS_RUN] = True
    target = get_target(roll)
    dropped = load_releases().find_dropped_crd_version(target)
    if dropped is None:
        roll.record_observed(f"The chart {_CHART} of {target} drops no version.", _GATE)
        return ()
    results = yield [
        KubeGet(CustomResourceDefinition.path_of(name), roll.limits.kubectl) for name in _CRD_NAMES
    ]
    readable = [result for result in results if not is_forbidden(result)]
    affected = [
        crd
        for crd in map(_parse_crd, readable)
        if crd and _DROPPED_VERSION in crd.status.stored_versions
    ]
    if not affected:
        if len(readable) < len(results):
            reason = "the user may not get customresourcedefinitions.apiextensions.k8s.io"
            portion = WHOLE_CHECK if roll.check == _GATE else "the snapshot CRDs"
            roll.leave_unchecked(portion, reason)
        else:
            roll.record_observed(f"No group snapshot CRD has stored {_DROPPED_VERSION}.", _GATE)
        return ()
    yield [request_list(roll.cluster, kind.path) for kind in (HelmChart, RegisteredNode)]
    if not _is_chart_enabled(roll):
        roll.record_observed(f"The chart {_CHART} is disabled.", _GATE)
        return ()
    consequence = "the chart's upgrade would keep failing"
    if dropped.uninstalls_chart(target):
        consequence = "RKE2 would uninstall the chart, which deletes every VolumeSnapshot"
    finding = Finding(
        f"{target} lacks {_DROPPED_VERSION} of the group snapshot CRDs, so {consequence}",
        where=_CHART,
        details=[f"{crd.name} has it in status.storedVersions" for crd in affected],
        hint=Fix("\n".join(_list_migration_steps(affected)), Effect.CHANGES_ETCD),
    )
    return (finding,)


def _parse_crd(result: Result) -> CustomResourceDefinition | None:
    """Return the CRD in a response, or None if it does not exist."""
    return parse_response_or_none(result, lambda text: parse_object(text, CustomResourceDefinition))


def _is_chart_enabled(roll: RollContext) -> bool:
    """Return whether RKE2 has installed the chart, and a server will upgrade it."""
    if not any(str(chart) == f"kube-system/{_CHART}" for chart in get_objects(roll, HelmChart)):
        return False
    servers = [node for node in get_nodes(roll).values() if node.runs_api_server]
    return not servers or not all(is_disabled(_CHART, server) for server in servers)


def _list_migration_steps(crds: Sequence[CustomResourceDefinition]) -> list[str]:
    """Return the steps that remove the dropped version from the status of these CRDs."""
    rewrites = []
    patches = []
    for crd in crds:
        remaining = [name for name in _LATER_VERSIONS if name in crd.status.stored_versions]
        if not remaining:
            # The API server refuses a status without the version in which it stores new objects.
            releases = map(load_releases().find_latest, _MINORS_WITH_ONLY_ALPHA)
            return [
                f"first upgrade to {' or '.join(map(str, releases))}, which also have v1beta1",
                "then run this check again for the commands that migrate the CRDs",
            ]
        patch = json.dumps({"status": {"storedVersions": remaining}}, separators=(",", ":"))
        rewrites.append(f"kubectl get {crd.name} -A -o json | kubectl replace -f -")
        options = f"--subresource=status --type=merge -p '{patch}'"
        patches.append(f"kubectl patch crd {crd.name} {options}")
    return [
        "store any objects in the current version; kubectl reports an error if there are none:",
        *rewrites,
        f"once that is done, remove {_DROPPED_VERSION} from the stored versions:",
        *patches,
    ]
