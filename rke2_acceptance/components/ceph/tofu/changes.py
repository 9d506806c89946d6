"""What a planned change does to a resource, and what is recorded of a plan (runbook, F0)."""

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
    """What is recorded of a plan: names and addresses, no other value."""
    tofu, gateway = cluster.tofu, cluster.gateway
    addresses = (
        find_gateway_addresses(plan.variables, gateway.name, tofu.bridge)
        if tofu and gateway
        else ()
    )
    changed = [r for r in plan.changes if not r.change.is_noop or r.change.importing is not None]
    facts: dict[str, Any] = {
        "plan": plan.location,
        "sha256": plan.sha256,
        "changes": [f"{excerpt(r.address)}: {', '.join(r.change.actions)}" for r in changed],
        "address": ", ".join(map(str, addresses)),
        "drift": [
            (
                f"{excerpt(r.address)}: "
                f"{', '.join(list_changed_attributes(r.change)) or 'nothing that is shown'}"
            )
            for r in plan.drift
        ],
    }
    if moved := [r for r in plan.changes if r.previous_address]:
        facts["moved"] = [f"{excerpt(r.previous_address)} → {excerpt(r.address)}" for r in moved]
    if tofu and len(mine := plan.get_changes(tofu.resource)) == 1:
        facts["cloud-init"] = find_added_address(mine[0], tofu) or "unchanged"
    return facts


def require_attested_plan_digest(statement: Attestation, checked_plan: object) -> None:
    """Whoever states that the plan was applied names the judged one's SHA-256; else `InconclusiveError`."""
    sha256 = checked_plan.get("sha256") if isinstance(checked_plan, dict) else None
    if not isinstance(sha256, str):
        look = f"{COMMAND.gates} --gate=F0.plan"
        raise InconclusiveError(Finding("no plan was judged on this cluster yet", hint=look))
    stated = set(re.findall(r"(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])", statement.text.lower()))
    if sha256 not in stated:
        seen = f"the statement of {statement.name} does not name the plan that F0.plan judged"
        rows = [f"judged {sha256}", f"stated {', '.join(sorted(stated)) or 'no SHA-256'}"]
        look = "compare the apply's own record, then state it with that SHA-256"
        raise InconclusiveError(Finding(seen, details=rows, hint=look))


def find_added_address(change: Change, tofu: Tofu) -> str | None:
    """The one address that cloud-init's grow by; None if they stay, empty for any other change."""
    if not tofu.ip_config:
        return None
    mark = get_attribute(change.after_unknown, tofu.ip_config)
    before = strip_unknown_values(get_attribute(change.before, tofu.ip_config) or [], mark)
    after = strip_unknown_values(get_attribute(change.after, tofu.ip_config) or [], mark)
    if before == after or mark is True:
        return None
    if not isinstance(after, list) or after[:-1] != before:
        return ""
    leaves = [each for each in walk_values(after[-1]) if not isinstance(each, dict | list)]
    texts = [str(each) for each in leaves if each not in {None, ""}]
    return texts[0] if len(texts) == 1 else ""


def list_changed_attributes(change: Change, *ignored_paths: tuple[str, ...]) -> list[str]:
    """Attributes that are known to become something else, but for these."""
    before = strip_unknown_values(
        reduce(remove_attribute, ignored_paths, change.before or {}), change.after_unknown
    )
    after = strip_unknown_values(
        reduce(remove_attribute, ignored_paths, change.after or {}), change.after_unknown
    )
    return sorted(name for name in before | after if before.get(name) != after.get(name))
