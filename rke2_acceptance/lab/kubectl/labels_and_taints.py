"""kubectl label and taint."""

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.kubectl.get import format_object_name, require_resource_type
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlError, KubectlSession
from rke2_acceptance.lab.tools.call import UsageError

_NO_OVERWRITE_MESSAGE = "and --overwrite is false"


def kubectl_label_or_taint(session: KubectlSession, verb: str, arguments: list[str]) -> None:
    """`label KIND NAME KEY=VALUE… KEY-…`, `taint node NAME KEY[=VALUE]:EFFECT… KEY[:EFFECT]-…`."""
    kind, name, *changes = *arguments[0].split("/", 1), *arguments[1:]
    if not changes or not all({"=", ":"} & set(each) or each[-1:] == "-" for each in changes):
        raise UsageError(f"error: the lab knows `{verb}` of one object, with one change at least")
    item = session.get_object(
        require_resource_type(session.call, kind).kind if verb == "label" else "Node",
        f"{kind}/{name}",
    )
    patch, done = (_build_label_patch if verb == "label" else _build_taint_patch)(
        session, item, changes
    )
    writes.patch_object(session.call.world, session.store, item, patch)
    session.call.print_lines(f"{format_object_name(item)} {done}")


def _build_label_patch(
    session: KubectlSession, item: KubeObject, changes: list[str]
) -> tuple[KubeObject, str]:
    own, patch = item["metadata"].get("labels") or {}, dict[str, str | None]()
    for change in changes:
        key, sets, value = change.removesuffix("-").partition("=")
        if not sets and key not in own:
            session.call.print_lines(f'label "{key}" not found.')
        if sets and own.get(key, value) != value and "--overwrite" not in session.options:
            raise KubectlError(
                f"error: '{key}' already has a value ({own[key]}), {_NO_OVERWRITE_MESSAGE}"
            )
        patch[key] = value if sets else None
    changed = {value for key, value in patch.items() if own.get(key) != value}
    done = "labeled" if changed - {None} else "unlabeled" if changed else "not labeled"
    return {"metadata": {"labels": patch}}, done


def _build_taint_patch(
    session: KubectlSession, node: KubeObject, changes: list[str]
) -> tuple[KubeObject, str]:
    left, done = taints.get_taints(node), "tainted"
    for change in changes:
        place, _, effect = change.removesuffix("-").partition(":")
        key, _, value = place.partition("=")
        same = [each for each in left if each["key"] == key and effect in ("", each["effect"])]
        left = [each for each in left if each not in same]
        if change.endswith("-"):
            done = "untainted"
            if not same:
                raise KubectlError(f'error: taint "{change[:-1]}" not found')
        elif effect not in ("PreferNoSchedule", *taints.BLOCKING_EFFECTS):
            raise KubectlError(f"error: invalid taint effect: {effect}, unsupported taint effect")
        elif same and "--overwrite" not in session.options:
            why = f"already has {key} taint(s) with same effect(s) {_NO_OVERWRITE_MESSAGE}"
            raise KubectlError(f"error: node {node['metadata']['name']} {why}")
        else:
            left.append({"effect": effect, "key": key} | ({"value": value} if value else {}))
    return {"spec": {"taints": left or None}}, done
