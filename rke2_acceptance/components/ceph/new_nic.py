"""Checks that a saved OpenTofu plan adds one NIC to the gateway and nothing else (F0.plan).

It is not enough that only network devices change, because a NIC that is inserted first renumbers
the others.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import reduce
from ipaddress import IPv4Interface, IPv4Network
from itertools import zip_longest
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Findings, Fix, Hint, Level
from rke2_acceptance.cluster.queries.results import Unknown, excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names, sanitize
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.components.ceph.inventory_keys import (
    require_ceph_network,
    require_gateway,
    require_inventory_key,
)
from rke2_acceptance.components.ceph.problems import Problems, collect_findings
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Gateway, Tofu
lazy from rke2_acceptance.common.findings.attestations import Attestation
lazy from rke2_acceptance.components.ceph.tofu_plan import Change, Resource, TofuPlan

_MAX_LISTED_RESOURCES: Final = 8
_MANUAL_REVIEW_HINT: Final = Diagnose(
    "do not apply yet; read the plan with the lead: tofu show PLAN"
)


def get_attribute(value: Any, path: Sequence[str]) -> Any:
    """Return the nested value at the path, or None if there is none.

    A list with one entry is traversed implicitly, because that is how a plan shows a single block.
    True is returned as it is, because in `after_unknown` it applies to everything below it.
    """
    for step in path:
        if value is True:
            return True
        if isinstance(value, list) and not step.isdigit():
            value = value[0] if len(value) == 1 else None
        if isinstance(value, list) and step.isdigit():
            value = value[int(step)] if int(step) < len(value) else None
        elif isinstance(value, dict):
            value = value.get(step)
        else:
            return None
    return value


def remove_attribute(value: Any, path: Sequence[str]) -> Any:
    """Return a copy of the value without the nested attribute at the path."""
    if not path:
        return value
    step, rest = path[0], path[1:]
    if isinstance(value, list):
        index, inner = (int(step), rest) if step.isdigit() else (0, path)
        return [
            remove_attribute(item, inner) if position == index else item
            for position, item in enumerate(value)
        ]
    if not isinstance(value, dict) or step not in value:
        return value
    others = {key: item for key, item in value.items() if key != step}
    return others | {step: remove_attribute(value[step], rest)} if rest else others


def strip_unknown_values(value: Any, after_unknown: Any) -> Any:
    """Return the value without nulls and without the parts that `after_unknown` marks."""
    if isinstance(value, dict):
        marks = after_unknown if isinstance(after_unknown, dict) else {}
        return {
            key: strip_unknown_values(item, marks.get(key))
            for key, item in value.items()
            if marks.get(key) is not True and item is not None
        }
    if isinstance(value, list):
        return [
            None if mark is True else strip_unknown_values(item, mark)
            for item, mark in pair_with_unknown(value, after_unknown)
        ]
    return value


def pair_with_unknown(values: list[Any], after_unknown: Any) -> list[tuple[Any, Any]]:
    """Pair each list entry with the corresponding entry of `after_unknown`."""
    return list(
        zip_longest(values, after_unknown[: len(values)] if isinstance(after_unknown, list) else ())
    )


def _walk_values(value: Any) -> Iterator[Any]:
    """Yield the value and, recursively, every value nested in it."""
    yield value
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _walk_values(item)


def find_gateway_addresses(variables: Any, gateway: str, bridge: str) -> tuple[IPv4Interface, ...]:
    """Return the distinct addresses that the plan's variables give the gateway on the bridge.

    If the variables have an entry for the gateway's name, only that entry is searched.
    """
    blocks = [value for value in _walk_values(variables) if isinstance(value, dict)]
    gateway_blocks = [value for value in blocks if value.get("name") == gateway]
    gateway_blocks += [value[gateway] for value in blocks if gateway in value]
    nics = [
        nic
        for nic in _walk_values(gateway_blocks or variables)
        if isinstance(nic, dict) and bridge in nic.values()
    ]
    addresses = []
    for text in (value for nic in nics for value in nic.values() if isinstance(value, str)):
        with suppress(ValueError):
            addresses += [IPv4Interface(text)] if "/" in text else []
    return tuple(dict.fromkeys(addresses))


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
        "destroys_nothing": _destroys_nothing(plan),
        "changes": [
            f"{excerpt(resource.address)}: {', '.join(resource.change.actions)}"
            for resource in changed
        ],
        "address": ", ".join(map(str, addresses)),
        "drift": [
            (
                f"{excerpt(resource.address)}: "
                f"{', '.join(_list_changed_attributes(resource.change)) or 'nothing that is shown'}"
            )
            for resource in plan.drift
        ],
    }
    if moved := [resource for resource in plan.changes if resource.previous_address]:
        facts["moved"] = [
            f"{excerpt(resource.previous_address)} → {excerpt(resource.address)}"
            for resource in moved
        ]
    gateway_changes = (
        plan.get_changes(_find_gateway_resource(plan, tofu, gateway)) if tofu and gateway else ()
    )
    if tofu and len(gateway_changes) == 1:
        added_address = find_added_address(gateway_changes[0], tofu)
        facts["cloud-init"] = "unchanged" if added_address is None else added_address or "changed"
    return facts


def _find_gateway_resource(plan: TofuPlan, tofu: Tofu, gateway: Gateway) -> str:
    """Return the inventory's resource address, or that of the only VM with the gateway's ID."""
    if plan.get_changes(tofu.resource) or gateway.vm is None:
        return tofu.resource
    addresses = set()
    for resource in plan.changes:
        attributes = resource.change.before or resource.change.after or {}
        # The resources of a VM's firewall have its ID too, but no NICs.
        is_vm = resource.mode == "managed" and tofu.nics[0] in attributes
        if is_vm and attributes.get("vm_id") == gateway.vm.vm_id:
            addresses.add(resource.address)
    return addresses.pop() if len(addresses) == 1 else tofu.resource


def _destroys_nothing(plan: TofuPlan) -> bool:
    """Return whether the plan is complete, and deletes, replaces or forgets no resource."""
    return not plan.errored and all(
        resource.change.is_noop or resource.change.actions in {("create",), ("update",)}
        for resource in plan.changes
        if resource.mode != "data"
    )


def list_plan_warnings(checked_plan: object) -> list[str]:
    """Return the side effects of applying a plan, given the facts that F0.plan has recorded.

    The bpg provider restarts a VM whose `initialization` changes. Proxmox derives cloud-init's
    instance ID from the network configuration, so the VM then boots as a new instance.
    """
    facts = checked_plan if isinstance(checked_plan, dict) else {}
    if facts.get("cloud-init", "unchanged") == "unchanged":
        return []
    return [
        (
            "the plan also changes cloud-init, so the provider may reboot the gateway, which "
            "interrupts all traffic through it"
        ),
        (
            "cloud-init may replace the gateway's SSH host keys at its next boot; verify the new "
            "keys on the VM's console before you trust them"
        ),
    ]


def require_attested_plan_digest(statement: Attestation, checked_plan: object) -> None:
    """Raise `InconclusiveError` unless the attestation names the checked plan's SHA-256."""
    sha256 = checked_plan.get("sha256") if isinstance(checked_plan, dict) else None
    if not isinstance(sha256, str):
        hint = Hint(f"{COMMAND.gates} --gate=F0.plan")
        raise InconclusiveError(Finding("no plan has been checked for this cluster yet", hint=hint))
    attested = set(re.findall(r"(?<![0-9a-f])[0-9a-f]{64}(?![0-9a-f])", statement.text.lower()))
    if sha256 not in attested:
        message = f"the attestation by {statement.name} does not name the plan that F0.plan checked"
        details = [f"checked {sha256}", f"attested {', '.join(sorted(attested)) or 'no SHA-256'}"]
        hint = Hint("check which plan was applied, then attest again with its SHA-256")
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
    leaves = [value for value in _walk_values(after[-1]) if not isinstance(value, dict | list)]
    texts = [str(value) for value in leaves if value not in {None, ""}]
    return texts[0] if len(texts) == 1 else ""


def _list_changed_attributes(change: Change, *ignored_paths: tuple[str, ...]) -> list[str]:
    """Return the names of the attributes that are known to change, except for ignored paths."""
    before = strip_unknown_values(
        reduce(remove_attribute, ignored_paths, change.before or {}), change.after_unknown
    )
    after = strip_unknown_values(
        reduce(remove_attribute, ignored_paths, change.after or {}), change.after_unknown
    )
    return sorted(name for name in before | after if before.get(name) != after.get(name))


def check_plan_adds_one_nic(
    plan: TofuPlan, cluster: Cluster, attested_address: str | None
) -> Findings:
    """Return findings unless the plan only adds one NIC to the gateway, in place.

    If an address was attested for F1.a, the NIC must have that address.
    """
    tofu, gateway = require_inventory_key(cluster.tofu, "tofu:", cluster), require_gateway(cluster)
    network = require_ceph_network(cluster)
    resource = _find_gateway_resource(plan, tofu, gateway)
    gateway_changes = plan.get_changes(resource)
    key = f"`tofu: {{resource: …}}` in {cluster.source.name}"
    problems = list(_check_no_other_changes(plan, resource))
    if tofu.resource not in {"", resource}:
        message = (
            f"the gateway was found by its VM ID at {excerpt(resource)}; remove or correct {key}"
        )
        problems.append(Finding(message, level=Level.WARN))
    if plan.errored:
        reason = "planning failed, or some changes were deferred"
        hint: Hint = Fix("create a complete plan with -out")
        problems.append(
            Unknown(Finding("the plan is incomplete", details=[reason, plan.location], hint=hint))
        )
    if len(gateway_changes) != 1:
        message = f"the gateway appears {len(gateway_changes)} times in the plan"
        suggestion, hint = _suggest_gateway_resource(plan, gateway, key, absent=not gateway_changes)
        wanted = excerpt(resource) if resource else "a single VM with the gateway's ID"
        details = [f"looked for {wanted} in {plan.location}", suggestion]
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
        problems += _check_gateway_drift(plan, tofu, resource)
    return collect_findings(
        problems, hint=Hint("do not apply; find out why, and plan again with -out")
    )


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
) -> tuple[str, Hint]:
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
        if other_attributes := _list_changed_attributes(change, tofu.nics, tofu.ip_config):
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


def _check_gateway_drift(plan: TofuPlan, tofu: Tofu, address: str) -> Problems:
    """Yield a warning if an attribute of the gateway that may be configured has drifted.

    If the plan reverts the drift, that is a change, which the other checks reject.
    """
    configured = plan.configured_attributes.get(re.sub(r"\[[^\]]*\]", "", address))
    # Blocks that the configuration generates with `dynamic` are not listed in the plan.
    managed_attributes = {*(configured or ()), *tofu.nics[:1], *tofu.ip_config[:1]}
    for change in (resource.change for resource in plan.drift if resource.address == address):
        if "delete" in change.actions:
            yield "the gateway changed outside OpenTofu: it was deleted"
        elif drifted := [
            name
            for name in _list_changed_attributes(change)
            if name in managed_attributes or configured is None or _looks_like_blocks(change, name)
        ]:
            message = f"the gateway changed outside OpenTofu: {_format_names(drifted)} drifted"
            yield Finding(message, level=Level.WARN)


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
