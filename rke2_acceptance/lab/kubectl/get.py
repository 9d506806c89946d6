"""kubectl get and wait: what they select, and how they print it (captures: kube-1.36.3.out)."""

import asyncio
import json
import re
from collections.abc import Iterator
from functools import partial

from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES_BY_KIND,
    KubeObject,
    ResourceType,
    find_resource_type,
)
from rke2_acceptance.lab.api.responses import StatusError, require_existing_object
from rke2_acceptance.lab.api.selectors import get_nested_field, list_matching_objects
from rke2_acceptance.lab.components.ceph.storage import create_pending_secret
from rke2_acceptance.lab.components.program_helpers import format_compact_json
from rke2_acceptance.lab.kubectl import tables
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlError, KubectlSession, strip_kind_prefix
from rke2_acceptance.lab.tools.call import Invocation, UsageError
from rke2_acceptance.lab.tools.durations import parse_go_duration

_JSONPATH_FIELD_PATTERN = re.compile(r'\{(?:\.([\w./\\-]+)|("[^"]*"))\}')


def kubectl_get(session: KubectlSession, kinds: str, names: list[str]) -> int:
    """`get KIND [NAMES…] | KINDS [-l …] [-o json|jsonpath=…|name|wide]`."""
    call, form = session.call, session.options.get("-o") or ""
    if "," in kinds and form != "json":
        raise UsageError("error: the lab prints several types with -o json only")
    found = [
        each
        for kind in kinds.split(",")
        for each in find_objects(session, kind, names, track_missing_secrets=True)
    ]
    items = [each for each in found if each]
    single = len(names) + ("/" in kinds) == 1
    if form == "json":
        listed = {"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}}
        for each in items if single else [listed | {"items": items}]:
            call.print_lines(json.dumps(each, indent=4, sort_keys=True))
    elif form == "name":
        call.print_lines(*map(format_object_name, items))
    elif form.startswith("jsonpath="):
        call.write(_render_jsonpath(form.removeprefix("jsonpath="), items, single=single))
    elif form not in ("", "wide"):
        raise UsageError(f'error: the lab prints json, jsonpath, name and wide, not "{form}"')
    elif items:
        call.write(tables.format_object_table(session, items, wide=form == "wide"))
    elif not found:
        namespace = session.get_namespace(require_resource_type(call, kinds).kind)
        call.print_error(
            "No resources found" + (f" in {namespace} namespace." if namespace else "")
        )
    return int(None in found and "--ignore-not-found" not in session.options)


async def kubectl_wait(session: KubectlSession, resource_argument: str, names: list[str]) -> int:
    """`wait --for=condition=TYPE[=STATUS]|delete KIND NAMES…|-l …|--all [--timeout=…]`."""
    sort, *condition = (session.options.get("--for") or "").split("=")
    if (sort, len(condition)) not in (("delete", 0), ("condition", 1), ("condition", 2)):
        raise UsageError("error: the lab waits --for=condition=… and --for=delete only")
    if sort == "delete":
        session.options.values["--ignore-not-found"] = ""
    found = find_specified_objects(session, resource_argument, names)
    if condition and not found:
        raise KubectlError("error: no matching resources found")
    if condition and None in found:
        return 1
    limit = parse_go_duration(session.options.get("--timeout") or "30s")
    for item in await wait_for_objects(session, list(filter(None, found)), limit, *condition):
        session.call.print_lines(f"{format_object_name(item)} condition met")
    return session.call.rc


async def wait_for_objects(
    session: KubectlSession, items: list[KubeObject], timeout: float | None, *condition: str
) -> list[KubeObject]:
    """Those that meet the condition, or are gone, within the limit; the others cost status 1."""
    deadline, met = None if timeout is None else asyncio.get_running_loop().time() + timeout, []
    for item in items:
        try:
            async with asyncio.timeout_at(deadline):
                await session.wait_until(item, *condition)
            met.append(item)
        except TimeoutError:
            where = f"{RESOURCE_TYPES_BY_KIND[item['kind']].plural}/{item['metadata']['name']}"
            session.call.fail(f"error: timed out waiting for the condition on {where}")
    return met


def format_object_name(item: KubeObject) -> str:
    """As in `deployment.apps/web`."""
    return f"{RESOURCE_TYPES_BY_KIND[item['kind']].qualify_name(item['kind'].lower())}/{item['metadata']['name']}"


def find_specified_objects(
    session: KubectlSession, resource_argument: str, names: list[str]
) -> list[KubeObject | None]:
    """`find_objects` for the verbs that must be told which objects they mean."""
    if not (
        names or "/" in resource_argument or "-l" in session.options or "--all" in session.options
    ):
        raise UsageError("error: resource(s) were provided, but no name was specified")
    return list(find_objects(session, resource_argument, names, track_missing_secrets=False))


def require_resource_type(call: Invocation, kind: str) -> ResourceType:
    """The type of that name, if this API has one."""
    if (resource := find_resource_type(kind)) is None:
        call.record_unsupported(f"resource {kind}")
    elif call.world.phase.has_reached(resource.installed_in_phase):
        return resource
    name = kind.partition(".")[0]
    raise KubectlError(f'error: the server doesn\'t have a resource type "{name}"')


def find_objects(
    session: KubectlSession,
    resource_argument: str,
    names: list[str],
    *,
    track_missing_secrets: bool,
) -> Iterator[KubeObject | None]:
    """The objects of these names, None for each that is missing; without names, the selected."""
    word, *slashed = resource_argument.split("/", 1)
    kind, options = require_resource_type(session.call, word).kind, session.options
    if not slashed + names:
        labels, fields = options.get("-l"), options.get("--field-selector")
        try:
            yield from list_matching_objects(
                session.store, kind, session.get_namespace(kind), labels or "", fields or ""
            )
        except StatusError as error:
            raise UsageError(f"error: {error}") from None
    for name in slashed + names:
        if (
            track_missing_secrets
            and kind == "Secret"
            and not session.store.peek(kind, session.get_namespace(kind), name)
        ):
            create_pending_secret(
                session.call.world, session.store, session.get_namespace(kind), name
            )
        yield get_object_or_print_error(
            session, kind, session.get_namespace(kind), strip_kind_prefix(kind, name)
        )


def get_object_or_print_error(
    session: KubectlSession, kind: str, namespace: str, name: str
) -> KubeObject | None:
    """The object; None, with kubectl's complaint, if it is missing."""
    try:
        return require_existing_object(session.store, kind, namespace, name)
    except StatusError as error:
        if "--ignore-not-found" not in session.options:
            session.call.print_error(f"Error from server (NotFound): {error}")
        return None


def _render_jsonpath(template: str, items: list[KubeObject], *, single: bool) -> str:
    """Fields and texts, as in `{.metadata.uid}{" "}`; of a list, inside one range over it."""
    loop = re.fullmatch(r"\{range \.items\[\*\]\}(.*)\{end\}", template)
    template = loop[1] if loop else template
    if single == bool(loop) or "{" in _JSONPATH_FIELD_PATTERN.sub("", template):
        raise UsageError("error: the lab fills in plain fields only, of a list in a `range`")

    def value(item: KubeObject, match: re.Match[str]) -> str:
        found = get_nested_field(item, match[1]) if match[1] else json.loads(match[2])
        return found if isinstance(found, str) else format_compact_json(found)

    return "".join(_JSONPATH_FIELD_PATTERN.sub(partial(value, item), template) for item in items)
