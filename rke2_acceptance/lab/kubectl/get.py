"""kubectl get and wait: what they select, and how they print it (captures: kube-1.36.3.out)."""

import asyncio
import json
import re
from collections.abc import Iterator
from functools import partial

from rke2_acceptance.lab.api.objects import BY_KIND, Object, Resource, resource_named
from rke2_acceptance.lab.api.selectors import dig, selected
from rke2_acceptance.lab.api.statuses import StatusError, existing
from rke2_acceptance.lab.kubectl import tables
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError, bare
from rke2_acceptance.lab.subjects.ceph.storage import missed
from rke2_acceptance.lab.subjects.imitation import compact
from rke2_acceptance.lab.tools.call import Call, UsageError
from rke2_acceptance.lab.tools.durations import given

_FIELD = re.compile(r'\{(?:\.([\w./\\-]+)|("[^"]*"))\}')


def get(run: Kubectl, kinds: str, names: list[str]) -> int:
    """`get KIND [NAMES…] | KINDS [-l …] [-o json|jsonpath=…|name|wide]`."""
    call, form = run.call, run.options.get("-o") or ""
    if "," in kinds and form != "json":
        raise UsageError("error: the lab prints several types with -o json only")
    found = [each for kind in kinds.split(",") for each in find(run, kind, names, looks=True)]
    items = [each for each in found if each]
    single = len(names) + ("/" in kinds) == 1
    if form == "json":
        listed = {"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}}
        for each in items if single else [listed | {"items": items}]:
            call.say(json.dumps(each, indent=4, sort_keys=True))
    elif form == "name":
        call.say(*map(title, items))
    elif form.startswith("jsonpath="):
        call.write(_filled(form.removeprefix("jsonpath="), items, single=single))
    elif form not in ("", "wide"):
        raise UsageError(f'error: the lab prints json, jsonpath, name and wide, not "{form}"')
    elif items:
        call.write(tables.table(run, items, wide=form == "wide"))
    elif not found:
        namespace = run.namespace(served(call, kinds).kind)
        call.complain("No resources found" + (f" in {namespace} namespace." if namespace else ""))
    return int(None in found and "--ignore-not-found" not in run.options)


async def wait(run: Kubectl, what: str, names: list[str]) -> int:
    """`wait --for=condition=TYPE[=STATUS]|delete KIND NAMES…|-l …|--all [--timeout=…]`."""
    sort, *condition = (run.options.get("--for") or "").split("=")
    if (sort, len(condition)) not in (("delete", 0), ("condition", 1), ("condition", 2)):
        raise UsageError("error: the lab waits --for=condition=… and --for=delete only")
    if sort == "delete":
        run.options.values["--ignore-not-found"] = ""
    found = chosen(run, what, names)
    if condition and not found:
        raise KubectlError("error: no matching resources found")
    if condition and None in found:
        return 1
    limit = given(run.options.get("--timeout") or "30s")
    for item in await in_time(run, list(filter(None, found)), limit, *condition):
        run.call.say(f"{title(item)} condition met")
    return run.call.rc


async def in_time(
    run: Kubectl, items: list[Object], limit: float | None, *condition: str
) -> list[Object]:
    """Those that meet the condition, or are gone, within the limit; the others cost status 1."""
    deadline, met = None if limit is None else asyncio.get_running_loop().time() + limit, []
    for item in items:
        try:
            async with asyncio.timeout_at(deadline):
                await run.until(item, *condition)
            met.append(item)
        except TimeoutError:
            where = f"{BY_KIND[item['kind']].plural}/{item['metadata']['name']}"
            run.call.fail(f"error: timed out waiting for the condition on {where}")
    return met


def title(item: Object) -> str:
    """As in `deployment.apps/web`."""
    return f"{BY_KIND[item['kind']].grouped(item['kind'].lower())}/{item['metadata']['name']}"


def chosen(run: Kubectl, what: str, names: list[str]) -> list[Object | None]:
    """`find` for the verbs that must be told which objects they mean."""
    if not (names or "/" in what or "-l" in run.options or "--all" in run.options):
        raise UsageError("error: resource(s) were provided, but no name was specified")
    return list(find(run, what, names, looks=False))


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
        labels, fields = options.get("-l"), options.get("--field-selector")
        try:
            yield from selected(run.store, kind, run.namespace(kind), labels or "", fields or "")
        except StatusError as error:
            raise UsageError(f"error: {error}") from None
    for name in slashed + names:
        if looks and kind == "Secret" and not run.store.peek(kind, run.namespace(kind), name):
            missed(run.call.world, run.store, run.namespace(kind), name)
        yield looked_up(run, kind, run.namespace(kind), bare(kind, name))


def looked_up(run: Kubectl, kind: str, namespace: str, name: str) -> Object | None:
    """The object; None, with kubectl's complaint, if it is missing."""
    try:
        return existing(run.store, kind, namespace, name)
    except StatusError as error:
        if "--ignore-not-found" not in run.options:
            run.call.complain(f"Error from server (NotFound): {error}")
        return None


def _filled(template: str, items: list[Object], *, single: bool) -> str:
    """Fields and texts, as in `{.metadata.uid}{" "}`; of a list, inside one range over it."""
    loop = re.fullmatch(r"\{range \.items\[\*\]\}(.*)\{end\}", template)
    template = loop[1] if loop else template
    if single == bool(loop) or "{" in _FIELD.sub("", template):
        raise UsageError("error: the lab fills in plain fields only, of a list in a `range`")

    def value(item: Object, match: re.Match[str]) -> str:
        found = dig(item, match[1]) if match[1] else json.loads(match[2])
        return found if isinstance(found, str) else compact(found)

    return "".join(_FIELD.sub(partial(value, item), template) for item in items)
