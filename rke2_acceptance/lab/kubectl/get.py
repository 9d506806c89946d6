"""kubectl get: what it selects, and how it prints it (captures: kube-1.36.3.out)."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

from rke2_acceptance.lab.api.objects import Object, Resource, resource_named
from rke2_acceptance.lab.api.selectors import dig, selected
from rke2_acceptance.lab.api.statuses import StatusError
from rke2_acceptance.lab.kubectl import tables
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError
from rke2_acceptance.lab.subjects.ceph.storage import missed
from rke2_acceptance.lab.tools.call import Call, UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator


def get(run: Kubectl, kinds: str, names: list[str]) -> int:
    """`get KIND [NAMES…] | KINDS [-l …] [-o json|jsonpath=…|name|wide]`."""
    call, form = run.call, run.options.get("-o", "--output") or ""
    if "," in kinds and form != "json":
        raise UsageError("error: the lab prints several types with -o json only")
    found = [each for kind in kinds.split(",") for each in find(run, kind, names, looks=True)]
    items = [each for each in found if each]
    if form == "json":
        listed = {"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}}
        for each in items if len(names) == 1 or "/" in kinds else [listed | {"items": items}]:
            call.say(json.dumps(each, indent=4, sort_keys=True))
    elif form == "name":
        for item in items:
            call.say(f"{item['kind'].lower()}/{item['metadata']['name']}")
    elif form.startswith("jsonpath="):
        call.write("".join(_filled(form.removeprefix("jsonpath="), item) for item in items))
    elif form not in ("", "wide"):
        raise UsageError(f'error: the lab prints json, jsonpath, name and wide, not "{form}"')
    elif items:
        call.write(tables.table(run, items, wide=form == "wide"))
    elif not found:
        namespace = run.namespace(served(call, kinds).kind)
        call.complain("No resources found" + (f" in {namespace} namespace." if namespace else ""))
    return int(None in found and "--ignore-not-found" not in run.options)


def served(call: Call, kind: str) -> Resource:
    """The type of that name, if this API has one."""
    if (resource := resource_named(kind)) is None:
        call.mystery(f"resource {kind}")
    elif call.world.phase.reached(resource.since):
        return resource
    name = kind.partition(".")[0]
    raise KubectlError(f'error: the server doesn\'t have a resource type "{name}"')


def find(run: Kubectl, what: str, names: list[str], *, looks: bool) -> Iterator[Object | None]:
    """The objects of these names, None for each that is missing; without names, the selected."""
    word, *slashed = what.split("/", 1)
    kind, options = served(run.call, word).kind, run.options
    if not slashed + names:
        labels, fields = options.get("-l", "--selector"), options.get("--field-selector")
        try:
            yield from selected(run.store, kind, run.namespace(kind), labels or "", fields or "")
        except StatusError as error:
            raise UsageError(f"error: {error}") from None
    for name in slashed + names:
        if looks and kind == "Secret" and not run.store.peek(kind, run.namespace(kind), name):
            missed(run.call.world, run.store, run.namespace(kind), name)
        try:
            yield run.named(kind, name)
        except StatusError as error:
            if "--ignore-not-found" not in options:
                run.call.complain(f"Error from server (NotFound): {error}")
            yield None


def _filled(template: str, item: Object) -> str:
    """A template of fields, such as `{.metadata.uid}`, with an object's values in it."""

    def value(match: re.Match[str]) -> str:
        found = dig(item, match[1])
        return found if isinstance(found, str) else json.dumps(found, separators=(",", ":"))

    template = template.removeprefix("{range .items[*]}").removesuffix("{end}")
    template = template.replace('{"\\t"}', "\t").replace('{"\\n"}', "\n")
    if "[" in template:
        raise UsageError("error: the lab fills in plain fields only")
    return re.sub(r"\{\.([A-Za-z./\\]+)\}", value, template)
