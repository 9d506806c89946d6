"""A saved plan adds one NIC to the gateway, and does nothing else (F0.plan).

"Only network devices change" is not enough: a new NIC that comes first renumbers the others.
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
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.results import Unknown, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from ipaddress import IPv4Interface, IPv4Network

    from rke2_acceptance.components.ceph.tofu.plan import Change, Resource, TofuPlan
    from rke2_acceptance.inventory.cluster import Cluster, Gateway, Tofu

_MAX_LISTED_RESOURCES: Final = 8
_MANUAL_REVIEW_HINT: Final = "do not apply yet; read the plan with the lead: tofu show PLAN"


def check_plan_adds_one_nic(
    plan: TofuPlan, cluster: Cluster, attested_address: str | None
) -> Findings:
    """Only the gateway is updated, in place, by one NIC: with the address that F1.a has, if any."""
    tofu, gateway = require_inventory_key(cluster.tofu, "tofu:", cluster), require_gateway(cluster)
    network, mine = require_ceph_network(cluster), plan.get_changes(tofu.resource)
    key = f"`tofu: {{resource: …}}` of {cluster.source.name}"
    notes = list(_check_no_other_changes(plan, tofu.resource))
    if plan.errored:
        why = "planning ended with an error, or left changes for later (deferred)"
        look = "plan all of it again with -out"
        notes.append(
            Unknown(Finding("the plan is incomplete", details=[why, plan.location], hint=look))
        )
    if len(mine) != 1:
        seen = f"the plan speaks {len(mine)} times of the gateway"
        instead, look = _suggest_gateway_resource(plan, gateway, key, absent=not mine)
        rows = [f"looked for {excerpt(tofu.resource)} in {plan.location}", instead]
        notes.append(Unknown(Finding(seen, expected="must be once", details=rows, hint=look)))
    elif why := _describe_vm_mismatch(mine[0], gateway):
        seen, rows = "the inventory's resource is not the gateway", [why, excerpt(tofu.resource)]
        notes.append(Unknown(Finding(seen, details=rows, hint=f"correct {key}")))
    else:
        addresses = find_gateway_addresses(plan.variables, gateway.name, tofu.bridge)
        notes += _check_gateway_update(mine[0], tofu, {str(each) for each in addresses})
        notes += _check_new_address(addresses, network, cluster, attested_address)
        notes += _check_no_gateway_drift(plan, tofu)
    return collect_findings(notes, hint="do not apply; find out why, and plan again with -out")


def _check_no_other_changes(plan: TofuPlan, gateway_resource: str) -> Problems:
    """What is planned beside the gateway's update, whatever the gateway's address is."""
    others = []
    for each in (each for each in plan.changes if each.mode != "data"):
        actions = each.change.actions
        what = f"{excerpt(each.address)} ({sanitize('/'.join(actions), 80)})"
        if each.change.importing is not None:
            yield Finding("the plan imports a resource", details=[excerpt(each.address)])
        if {"delete", "forget"} & set(actions):
            yield f"the plan destroys, replaces or forgets {what}"
        elif not each.change.is_noop and each.address != gateway_resource:
            others.append((actions, what))
    # Without the gateway's address in the plan, one update may be its own: nobody knows.
    if plan.get_changes(gateway_resource) or [actions for actions, _ in others] != [("update",)]:
        yield from (f"the plan also changes {what}" for _, what in others)


def _describe_vm_mismatch(change: Change, gateway: Gateway) -> str:
    """Why that resource is not the gateway's VM, by its own attributes; empty if none says so."""
    about = change.before or change.after or {}
    number, name = about.get("vm_id"), about.get("name")
    if gateway.vm and isinstance(number, int):
        # The number says it all: a VM may have another name there.
        same = number == gateway.vm.vm_id
        return "" if same else f"its vm_id is {number}, the gateway's is {gateway.vm.vm_id}"
    if isinstance(name, str) and name and name != gateway.name:
        return f"its name is {excerpt(name)}, the gateway's is {gateway.name}"
    return ""


def _suggest_gateway_resource(
    plan: TofuPlan, gateway: Gateway, key: str, *, absent: bool
) -> tuple[str, str]:
    """What the plan has instead of the gateway, and what to correct in the inventory."""
    managed = [each for each in plan.changes if each.mode == "managed"]
    likely = [each.address for each in managed if _looks_like_gateway(each, gateway)]
    if len(set(likely)) == 1 and absent:
        return f"{excerpt(likely[0])} looks like the gateway", f"if it is, set {key} to it"
    names = likely or [each.address for each in managed]
    return (
        (
            f"it speaks of "
            f"{format_first_names([*map(excerpt, names)], _MAX_LISTED_RESOURCES) or 'no managed resource'}"
        ),
        f"compare `tofu state list` with {key};\nplan without -refresh-only and -target",
    )


def _looks_like_gateway(resource: Resource, gateway: Gateway) -> bool:
    about = resource.change.before or resource.change.after or {}
    return not _describe_vm_mismatch(resource.change, gateway) and bool(
        about.get("name") == gateway.name
        or (gateway.vm and about.get("vm_id") == gateway.vm.vm_id)
        or re.search(rf"(?<![\w-]){re.escape(gateway.name)}(?![\w-])", resource.address)
    )


def _check_gateway_update(change: Change, tofu: Tofu, addresses: set[str]) -> Problems:
    """The gateway is updated in place, and gets one NIC and nothing else."""
    before, after = get_attribute(change.before, tofu.nics), get_attribute(change.after, tofu.nics)
    unknown = get_attribute(change.after_unknown, tofu.nics)
    if change.is_noop:
        yield "the plan adds no NIC: it does not change the gateway"
    elif change.actions != ("update",) or change.before is None or change.after is None:
        yield "the gateway is not updated in place"
    elif not isinstance(before, list) or not (unknown is True or isinstance(after, list)):
        # What else differs may be the NICs themselves, so that nothing speaks against the plan.
        seen = f"the gateway has no list of NICs at `{'.'.join(tofu.nics)}`"
        yield Unknown(Finding(seen, hint="check the inventory's `tofu:`"))
    else:
        if unknown is True:
            yield _unknown_until_apply("which NICs the gateway gets")
        else:
            yield from _check_one_nic_appended(
                before, pair_with_unknown(after, unknown), tofu, addresses
            )
        if (more := find_added_address(change, tofu)) is not None and addresses != {more}:
            seen = f"cloud-init's {'.'.join(tofu.ip_config)} changes"
            yield Finding(seen, expected="may only gain the new address")
        if rest := list_changed_attributes(change, tofu.nics, tofu.ip_config):
            yield f"the update also changes {_format_names(rest)} of the gateway"


def _check_one_nic_appended(
    before: list[Any], after: list[Any], tofu: Tofu, addresses: set[str]
) -> Problems:
    """The list of NICs is the old one and one more entry."""
    if len(after) != len(before) + 1:
        seen = f"the gateway has {len(before)} NICs and would have {len(after)}"
        yield Finding(seen, expected=f"must be {len(before) + 1}")
        return
    for number, (kept, mark) in enumerate(after[:-1]):
        nic = f"NIC {number} of the gateway"
        if mark is True:
            yield _unknown_until_apply(nic)
        elif strip_unknown_values(before[number], mark) != strip_unknown_values(kept, mark):
            yield Finding(f"{nic} does not stay as it is", expected="the new one must come last")
    new, mark = after[-1]
    if not isinstance(new, dict) or mark is True:
        yield _unknown_until_apply("the new NIC")
        return
    for name, wanted in (("bridge", tofu.bridge), ("firewall", False)):
        if isinstance(mark, dict) and mark.get(name) is True:
            yield _unknown_until_apply(f"`{name}` of the new NIC")
        elif new.get(name) != wanted:
            seen = f"`{name}` of the new NIC is {excerpt(str(new.get(name)))}"
            yield Finding(seen, expected=f"must be `{str(wanted).lower()}`")
    if (stated := new.get("ipv4_address")) is not None and str(stated) not in addresses:
        yield f"the new NIC has the address {excerpt(str(stated))}, not the allocated one"


def _check_new_address(
    addresses: Sequence[IPv4Interface],
    network: IPv4Network,
    cluster: Cluster,
    attested_address: str | None,
) -> Problems:
    """The address in the plan's variables is one that can be the gateway's."""
    if len(addresses) != 1:
        names = ", ".join(map(str, addresses)) or "none"
        seen = f"the plan's variables name {names} as the new NIC's address"
        yield Unknown(Finding(seen, expected="must be one", hint="the reviewed tfvars"))
        return
    (address,) = addresses
    monitors = cluster.ceph.monitors if cluster.ceph else ()
    taken = {network.network_address, network.broadcast_address, *monitors}
    if address.network != network or address.ip in taken:
        yield f"the new NIC's address {address} is not a free one of {network}"
    if attested_address and attested_address != str(address.ip):
        yield f"the new NIC gets {address}, but {attested_address} was stated as allocated"


def _check_no_gateway_drift(plan: TofuPlan, tofu: Tofu) -> Problems:
    """Drift of what the configuration sets on the gateway; other drift is only recorded."""
    configured = plan.configured_attributes.get(re.sub(r"\[[^\]]*\]", "", tofu.resource))
    # Blocks that the configuration makes with `dynamic` do not stand in the plan.
    set_there = {*(configured or ()), *tofu.nics[:1], *tofu.ip_config[:1]}
    for change in (each.change for each in plan.drift if each.address == tofu.resource):
        if "delete" in change.actions:
            yield "the gateway is not as it was left: it is gone"
            continue
        drifted = set(list_changed_attributes(change))
        if ours := sorted(drifted & set_there):
            yield f"the gateway is not as it was left: {_format_names(ours)} drifted"
        rest = sorted(drifted - set_there)
        if unclear := [
            name for name in rest if configured is None or _looks_like_blocks(change, name)
        ]:
            why = "the plan does not tell whether its configuration sets that"
            seen = f"{_format_names(unclear)} of the gateway drifted"
            yield Unknown(Finding(seen, details=[why], hint=_MANUAL_REVIEW_HINT))


def _looks_like_blocks(change: Change, name: str) -> bool:
    """Whether an attribute holds objects, as blocks are shown."""
    values = [(change.before or {}).get(name), (change.after or {}).get(name)]
    return any(
        isinstance(each, list) and any(isinstance(one, dict) for one in each) for each in values
    )


def _unknown_until_apply(description: str) -> Unknown:
    return Unknown(
        Finding(f"{description} is known after the apply only", hint=_MANUAL_REVIEW_HINT)
    )


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(map(excerpt, names))
