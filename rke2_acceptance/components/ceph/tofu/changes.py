"""Helpers that describe the changes in an OpenTofu plan for checks and the log (runbook, F0)."""

from __future__ import annotations

import re
from functools import reduce
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.ceph.tofu.attributes import (
    find_gateway_addresses,
    get_attribute,
    remove_attribute,
    strip_unknown_values,
    walk_values,
)
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from rke2_acceptance.components.ceph.tofu.plan import Change, TofuPlan
    from rke2_acceptance.inventory.attestations import Attestation
    from rke2_acceptance.inventory.cluster import Cluster, Tofu


def summarize_tofu_plan(plan: TofuPlan, cluster: Cluster) -> dict[str, Any]:
    """Return the plan's facts for the apply log: names and addresses, but no other values."""
    tofu, gateway = cluster.tofu, cluster.gateway
    addresses = (
        find_gateway_addresses(plan.variables, gateway.name, tofu.bridge)
        if tofu and gateway
        else ()
    )
    changed = [
        resource
        for resource in plan.changes
        if not resource.change.is_noop or resource.change.importing is not None
    ]
    facts: dict[str, Any] = {
        "plan": plan.location,
        "sha256": plan.sha256,
        "changes": [
            f"{excerpt(resource.address)}: {', '.join(resource.change.actions)}"
            for resource in changed
        ],
        "address": ", ".join(map(str, addresses)),
        "drift": [
            (
                f"{excerpt(resource.address)}: "
                f"{', '.join(list_changed_attributes(resource.change)) or 'nothing that is shown'}"
            )
            for resource in plan.drift
        ],
    }
    if moved := [resource for resource in plan.changes if resource.previous_address]:
        facts["moved"] = [
            f"{excerpt(resource.previous_address)} → {excerpt(resource.address)}"
            for resource in moved
        ]
    if tofu and len(gateway_changes := plan.get_changes(tofu.resource)) == 1:
        facts["cloud-init"] = find_added_address(gateway_changes[0], tofu) or "unchanged"
    return facts


def require_attested_plan_digest(statement: Attestation, checked_plan: object) -> None:
    """Raise `InconclusiveError` unless the attestation names the checked plan's SHA-256."""
    sha256 = checked_plan.get("sha256") if isinstance(checked_plan, dict) else None
    if not isinstance(sha256, str):
        hint = f"{COMMAND.gates} --gate=F0.plan"
        raise InconclusiveError(Finding("no plan has been checked for this cluster yet", hint=hint))
    attested = set(re.findall(r"(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])", statement.text.lower()))
    if sha256 not in attested:
        message = f"the attestation by {statement.name} does not name the plan that F0.plan checked"
        details = [f"checked {sha256}", f"attested {', '.join(sorted(attested)) or 'no SHA-256'}"]
        hint = "check which plan was applied, then attest again with its SHA-256"
        raise InconclusiveError(Finding(message, details=details, hint=hint))


def find_added_address(change: Change, tofu: Tofu) -> str | None:
    """Return the single address that the change adds to the cloud-init configuration.

    Return None if the addresses do not change, and an empty string for any other change.
    """
    if not tofu.ip_config:
        return None
    mark = get_attribute(change.after_unknown, tofu.ip_config)
    before = strip_unknown_values(get_attribute(change.before, tofu.ip_config) or [], mark)
    after = strip_unknown_values(get_attribute(change.after, tofu.ip_config) or [], mark)
    if before == after or mark is True:
        return None
    if not isinstance(after, list) or after[:-1] != before:
        return ""
    leaves = [value for value in walk_values(after[-1]) if not isinstance(value, dict | list)]
    texts = [str(value) for value in leaves if value not in {None, ""}]
    return texts[0] if len(texts) == 1 else ""


def list_changed_attributes(change: Change, *ignored_paths: tuple[str, ...]) -> list[str]:
    """Return the names of the attributes that are known to change, except for ignored paths."""
    before = strip_unknown_values(
        reduce(remove_attribute, ignored_paths, change.before or {}), change.after_unknown
    )
    after = strip_unknown_values(
        reduce(remove_attribute, ignored_paths, change.after or {}), change.after_unknown
    )
    return sorted(name for name in before | after if before.get(name) != after.get(name))
