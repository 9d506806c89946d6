"""Check that a saved plan adds one NIC to the gateway and does nothing else (F0.plan).

It is not enough that only network devices change, because a NIC that is inserted first renumbers
the others.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph_network,
    require_gateway,
    require_inventory_key,
)
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
from rke2_acceptance.components.ceph.tofu.attributes import (
    find_gateway_addresses,
    get_attribute,
    pair_with_unknown,
    strip_unknown_values,
)
from rke2_acceptance.components.ceph.tofu.changes import find_added_address, list_changed_attributes
from rke2_acceptance.inventory.text import format_first_names, sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.results import Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from ipaddress import IPv4Interface, IPv4Network

    from rke2_acceptance.components.ceph.tofu.plan import Change, Resource, TofuPlan
    from rke2_acceptance.inventory.cluster import Cluster, Gateway, Tofu

_MAX_LISTED_RESOURCES: Final = 8
_MANUAL_REVIEW_HINT: Final = Diagnose(
    "do not apply yet; read the plan with the lead: tofu show PLAN"
)


def check_plan_adds_one_nic(
    plan: TofuPlan, cluster: Cluster, attested_address: str | None
) -> Findings:
    """Return findings unless the plan only adds one NIC to the gateway, in place.

    If an address was attested for F1.a, the NIC must have that address.
    """
    tofu, gateway = require_inventory_key(cluster.tofu, "tofu:", cluster), require_gateway(cluster)
    network, gateway_changes = require_ceph_network(cluster), plan.get_changes(tofu.resource)
    key = f"`tofu: {{resource: …}}` in {cluster.source.name}"
    problems = list(_check_no_other_changes(plan, tofu.resource))
    if plan.errored:
        reason = "planning failed, or some changes were deferred"
        hint: str = Fix("create a complete plan with -out")
        problems.append(
            Unknown(Finding("the plan is incomplete", details=[reason, plan.location], hint=hint))
        )
    if len(gateway_changes) != 1:
        message = f"the gateway appears {len(gateway_changes)} times in the plan"
        suggestion, hint = _suggest_gateway_resource(plan, gateway, key, absent=not gateway_changes)
        details = [f"looked for {excerpt(tofu.resource)} in {plan.location}", suggestion]
        problems.append(
            Unknown(Finding(message, expected="must be once", details=details, hint=hint))
        )
    elif reason := _describe_vm_mismatch(gateway_changes[0], gateway):
        message, details = (
            "the inventory's resource is not the gateway",
            [reason, excerpt(tofu.resource)],
        )
        problems.append(Unknown(Finding(message, details=details, hint=Fix(f"correct {key}"))))
    else:
        addresses = find_gateway_addresses(plan.variables, gateway.name, tofu.bridge)
        problems += _check_gateway_update(
            gateway_changes[0], tofu, {str(address) for address in addresses}
        )
        problems += _check_new_address(addresses, network, cluster, attested_address)
        problems += _check_no_gateway_drift(plan, tofu)
    return collect_findings(problems, hint="do not apply; find out why, and plan again with -out")


def _check_no_other_changes(plan: TofuPlan, gateway_resource: str) -> Problems:
    """Yield a problem for each import, deletion, or change to a resource but the gateway."""
    others = []
    for resource in (resource for resource in plan.changes if resource.mode != "data"):
        actions = resource.change.actions
        description = f"{excerpt(resource.address)} ({sanitize('/'.join(actions), 80)})"
        if resource.change.importing is not None:
            yield Finding("the plan imports a resource", details=[excerpt(resource.address)])
        if {"delete", "forget"} & set(actions):
            yield f"the plan destroys, replaces or forgets {description}"
        elif not resource.change.is_noop and resource.address != gateway_resource:
            others.append((actions, description))
    # If the gateway's address is not in the plan, a single update could be the gateway's.
    if plan.get_changes(gateway_resource) or [actions for actions, _ in others] != [("update",)]:
        yield from (f"the plan also changes {description}" for _, description in others)


def _describe_vm_mismatch(change: Change, gateway: Gateway) -> str:
    """Explain why the resource is not the gateway's VM, or return "" if nothing shows that."""
    attributes = change.before or change.after or {}
    number, name = attributes.get("vm_id"), attributes.get("name")
    if gateway.vm and isinstance(number, int):
        # The VM ID is decisive, because the VM may have a different name in Proxmox.
        same = number == gateway.vm.vm_id
        return "" if same else f"its vm_id is {number}, the gateway's is {gateway.vm.vm_id}"
    if isinstance(name, str) and name and name != gateway.name:
        return f"its name is {excerpt(name)}, the gateway's is {gateway.name}"
    return ""


def _suggest_gateway_resource(
    plan: TofuPlan, gateway: Gateway, key: str, *, absent: bool
) -> tuple[str, str]:
    """Return a detail line on the plan's resources, and a hint for correcting the inventory."""
    managed = [resource for resource in plan.changes if resource.mode == "managed"]
    likely = [resource.address for resource in managed if _looks_like_gateway(resource, gateway)]
    if len(set(likely)) == 1 and absent:
        return f"{excerpt(likely[0])} looks like the gateway", Fix(f"if it is, set {key} to it")
    names = likely or [resource.address for resource in managed]
    resources = format_first_names([*map(excerpt, names)], _MAX_LISTED_RESOURCES)
    return (
        f"the plan contains {resources or 'no managed resource'}",
        Diagnose(f"compare `tofu state list` with {key};\nplan without -refresh-only and -target"),
    )


def _looks_like_gateway(resource: Resource, gateway: Gateway) -> bool:
    """Return whether the resource's name, VM ID or address matches the gateway."""
    attributes = resource.change.before or resource.change.after or {}
    return not _describe_vm_mismatch(resource.change, gateway) and bool(
        attributes.get("name") == gateway.name
        or (gateway.vm and attributes.get("vm_id") == gateway.vm.vm_id)
        or re.search(rf"(?<![\w-]){re.escape(gateway.name)}(?![\w-])", resource.address)
    )


def _check_gateway_update(change: Change, tofu: Tofu, addresses: set[str]) -> Problems:
    """Yield a problem unless the change is an in-place update that only adds one NIC."""
    before, after = get_attribute(change.before, tofu.nics), get_attribute(change.after, tofu.nics)
    unknown = get_attribute(change.after_unknown, tofu.nics)
    if change.is_noop:
        yield "the plan adds no NIC: it does not change the gateway"
    elif change.actions != ("update",) or change.before is None or change.after is None:
        yield "the gateway is not updated in place"
    elif not isinstance(before, list) or not (unknown is True or isinstance(after, list)):
        # Any other difference could be the NICs under another name, so this is not a failure.
        message = f"the gateway has no list of NICs at `{'.'.join(tofu.nics)}`"
        yield Unknown(Finding(message, hint=Diagnose("check the inventory's `tofu:`")))
    else:
        if unknown is True:
            yield _unknown_until_apply("the gateway's list of NICs")
        else:
            yield from _check_one_nic_appended(
                before, pair_with_unknown(after, unknown), tofu, addresses
            )
        if (added_address := find_added_address(change, tofu)) is not None and addresses != {
            added_address
        }:
            message = f"cloud-init's {'.'.join(tofu.ip_config)} changes"
            yield Finding(message, expected="may only gain the new address")
        if other_attributes := list_changed_attributes(change, tofu.nics, tofu.ip_config):
            yield f"the update also changes {_format_names(other_attributes)} of the gateway"


def _check_one_nic_appended(
    before: list[Any], after: list[Any], tofu: Tofu, addresses: set[str]
) -> Problems:
    """Yield a problem unless the NIC list only gains one correctly configured last entry."""
    if len(after) != len(before) + 1:
        message = f"the gateway has {len(before)} NICs and would have {len(after)}"
        yield Finding(message, expected=f"must be {len(before) + 1}")
        return
    for number, (existing_nic, mark) in enumerate(after[:-1]):
        nic = f"NIC {number} of the gateway"
        if mark is True:
            yield _unknown_until_apply(nic)
        elif strip_unknown_values(before[number], mark) != strip_unknown_values(existing_nic, mark):
            yield Finding(f"{nic} would change", expected="the new one must come last")
    new_nic, mark = after[-1]
    if not isinstance(new_nic, dict) or mark is True:
        yield _unknown_until_apply("the new NIC")
        return
    for name, expected in (("bridge", tofu.bridge), ("firewall", False)):
        if isinstance(mark, dict) and mark.get(name) is True:
            yield _unknown_until_apply(f"`{name}` of the new NIC")
        elif new_nic.get(name) != expected:
            message = f"`{name}` of the new NIC is {excerpt(str(new_nic.get(name)))}"
            yield Finding(message, expected=f"must be `{str(expected).lower()}`")
    if (nic_address := new_nic.get("ipv4_address")) is not None and str(
        nic_address
    ) not in addresses:
        yield f"the new NIC has the address {excerpt(str(nic_address))}, not the allocated one"


def _check_new_address(
    addresses: Sequence[IPv4Interface],
    network: IPv4Network,
    cluster: Cluster,
    attested_address: str | None,
) -> Problems:
    """Yield a problem unless the plan gives the NIC one usable address, the attested one."""
    if len(addresses) != 1:
        names = ", ".join(map(str, addresses)) or "none"
        message = f"the plan's variables give {names} as the new NIC's address"
        yield Unknown(
            Finding(
                message, expected="must be exactly one", hint=Diagnose("check the reviewed tfvars")
            )
        )
        return
    (address,) = addresses
    monitors = cluster.ceph.monitors if cluster.ceph else ()
    reserved = {network.network_address, network.broadcast_address, *monitors}
    if address.network != network or address.ip in reserved:
        yield f"the new NIC's address {address} is not a usable address in {network}"
    if attested_address and attested_address != str(address.ip):
        yield f"the new NIC gets {address}, but {attested_address} was attested as allocated"


def _check_no_gateway_drift(plan: TofuPlan, tofu: Tofu) -> Problems:
    """Yield a problem if a configured attribute of the gateway has drifted.

    Other drift is only recorded.
    """
    configured = plan.configured_attributes.get(re.sub(r"\[[^\]]*\]", "", tofu.resource))
    # Blocks that the configuration generates with `dynamic` are not listed in the plan.
    managed_attributes = {*(configured or ()), *tofu.nics[:1], *tofu.ip_config[:1]}
    for change in (resource.change for resource in plan.drift if resource.address == tofu.resource):
        if "delete" in change.actions:
            yield "the gateway changed outside OpenTofu: it was deleted"
            continue
        drifted = set(list_changed_attributes(change))
        if managed_drift := sorted(drifted & managed_attributes):
            yield f"the gateway changed outside OpenTofu: {_format_names(managed_drift)} drifted"
        other_attributes = sorted(drifted - managed_attributes)
        if unclear := [
            name
            for name in other_attributes
            if configured is None or _looks_like_blocks(change, name)
        ]:
            reason = "the plan does not show whether the configuration sets that"
            message = f"{_format_names(unclear)} of the gateway drifted"
            yield Unknown(Finding(message, details=[reason], hint=_MANUAL_REVIEW_HINT))


def _looks_like_blocks(change: Change, name: str) -> bool:
    """Return whether the attribute is a list of objects, which is how a plan shows blocks."""
    values = [(change.before or {}).get(name), (change.after or {}).get(name)]
    return any(
        isinstance(value, list) and any(isinstance(item, dict) for item in value)
        for value in values
    )


def _unknown_until_apply(description: str) -> Unknown:
    """Build the `Unknown` for a value that OpenTofu only knows after the apply."""
    return Unknown(
        Finding(f"{description} is only known after the apply", hint=_MANUAL_REVIEW_HINT)
    )


def _format_names(names: Iterable[str]) -> str:
    """Join the names with commas, each shortened for display."""
    return ", ".join(map(excerpt, names))
