"""kubectl label and taint."""

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.kubectl.get import served, title
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError
from rke2_acceptance.lab.subjects.nodes import taints
from rke2_acceptance.lab.tools.call import UsageError

_KEPT = "and --overwrite is false"


def mark(run: Kubectl, verb: str, words: list[str]) -> None:
    """`label KIND NAME KEY=VALUE… KEY-…`, `taint node NAME KEY[=VALUE]:EFFECT… KEY[:EFFECT]-…`."""
    kind, name, *changes = *words[0].split("/", 1), *words[1:]
    if not changes or not all({"=", ":"} & set(each) or each[-1:] == "-" for each in changes):
        raise UsageError(f"error: the lab knows `{verb}` of one object, with one change at least")
    item = run.named(served(run.call, kind).kind if verb == "label" else "Node", f"{kind}/{name}")
    patch, done = (_labels if verb == "label" else _taints)(run, item, changes)
    writes.merge(run.call.world, run.store, item, patch)
    run.call.say(f"{title(item)} {done}")


def _labels(run: Kubectl, item: Object, changes: list[str]) -> tuple[Object, str]:
    own, patch = item["metadata"].get("labels") or {}, dict[str, str | None]()
    for change in changes:
        key, sets, value = change.removesuffix("-").partition("=")
        if not sets and key not in own:
            run.call.say(f'label "{key}" not found.')
        if sets and own.get(key, value) != value and "--overwrite" not in run.options:
            raise KubectlError(f"error: '{key}' already has a value ({own[key]}), {_KEPT}")
        patch[key] = value if sets else None
    changed = {value for key, value in patch.items() if own.get(key) != value}
    done = "labeled" if changed - {None} else "unlabeled" if changed else "not labeled"
    return {"metadata": {"labels": patch}}, done


def _taints(run: Kubectl, node: Object, changes: list[str]) -> tuple[Object, str]:
    left, done = taints.of(node), "tainted"
    for change in changes:
        place, _, effect = change.removesuffix("-").partition(":")
        key, _, value = place.partition("=")
        same = [each for each in left if each["key"] == key and effect in ("", each["effect"])]
        left = [each for each in left if each not in same]
        if change.endswith("-"):
            done = "untainted"
            if not same:
                raise KubectlError(f'error: taint "{change[:-1]}" not found')
        elif effect not in ("PreferNoSchedule", *taints.BOTH):
            raise KubectlError(f"error: invalid taint effect: {effect}, unsupported taint effect")
        elif same and "--overwrite" not in run.options:
            why = f"already has {key} taint(s) with same effect(s) {_KEPT}"
            raise KubectlError(f"error: node {node['metadata']['name']} {why}")
        else:
            left.append({"effect": effect, "key": key} | ({"value": value} if value else {}))
    return {"spec": {"taints": left or None}}, done
