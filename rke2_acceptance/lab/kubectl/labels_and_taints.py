"""kubectl label and taint."""

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.kubectl.get import format_object_name, require_resource_type
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlError, KubectlSession
from rke2_acceptance.lab.tools.call import UsageError

_NO_OVERWRITE_MESSAGE = "and --overwrite is false"


def kubectl_label_or_taint(session: KubectlSession, verb: str, arguments: list[str]) -> None:
    """Emulate `kubectl label` or `kubectl taint` for one object.

    The forms are `label KIND NAME KEY=VALUE… KEY-…` and `taint node NAME KEY[=VALUE]:EFFECT…
    KEY[:EFFECT]-…`.
    """
    kind, name, *changes = *arguments[0].split("/", 1), *arguments[1:]
    if not changes or not all({"=", ":"} & set(change) or change[-1:] == "-" for change in changes):
        raise UsageError(f"error: the lab knows `{verb}` of one object, with one change at least")
    item = session.get_object(
        require_resource_type(session.call, kind).kind if verb == "label" else "Node",
        f"{kind}/{name}",
    )
    patch, outcome = (_build_label_patch if verb == "label" else _build_taint_patch)(
        session, item, changes
    )
    writes.patch_object(session.call.world, session.store, item, patch)
    session.call.print_lines(f"{format_object_name(item)} {outcome}")


def _build_label_patch(
    session: KubectlSession, item: KubeObject, changes: list[str]
) -> tuple[KubeObject, str]:
    """Return the patch for these label changes, and the outcome that kubectl prints."""
    labels, patch = item["metadata"].get("labels") or {}, dict[str, str | None]()
    for change in changes:
        key, sets, value = change.removesuffix("-").partition("=")
        if not sets and key not in labels:
            session.call.print_lines(f'label "{key}" not found.')
        if sets and labels.get(key, value) != value and "--overwrite" not in session.options:
            raise KubectlError(
                f"error: '{key}' already has a value ({labels[key]}), {_NO_OVERWRITE_MESSAGE}"
            )
        patch[key] = value if sets else None
    changed = {value for key, value in patch.items() if labels.get(key) != value}
    outcome = "labeled" if changed - {None} else "unlabeled" if changed else "not labeled"
    return {"metadata": {"labels": patch}}, outcome


def _build_taint_patch(
    session: KubectlSession, node: KubeObject, changes: list[str]
) -> tuple[KubeObject, str]:
    """Return the patch for these taint changes, and the outcome that kubectl prints."""
    remaining, outcome = taints.get_taints(node), "tainted"
    for change in changes:
        key_and_value, _, effect = change.removesuffix("-").partition(":")
        key, _, value = key_and_value.partition("=")
        matching = [
            taint for taint in remaining if taint["key"] == key and effect in ("", taint["effect"])
        ]
        remaining = [taint for taint in remaining if taint not in matching]
        if change.endswith("-"):
            outcome = "untainted"
            if not matching:
                raise KubectlError(f'error: taint "{change[:-1]}" not found')
        elif effect not in ("PreferNoSchedule", *taints.BLOCKING_EFFECTS):
            raise KubectlError(f"error: invalid taint effect: {effect}, unsupported taint effect")
        elif matching and "--overwrite" not in session.options:
            message = f"already has {key} taint(s) with same effect(s) {_NO_OVERWRITE_MESSAGE}"
            raise KubectlError(f"error: node {node['metadata']['name']} {message}")
        else:
            remaining.append({"effect": effect, "key": key} | ({"value": value} if value else {}))
    return {"spec": {"taints": remaining or None}}, outcome
