"""kubectl get and kubectl wait (captures: kube-1.36.3.out)."""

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
    """Emulate `get KIND [NAMES…] | KINDS [-l …] [-o json|jsonpath=…|name|wide]`."""
    call, output_format = session.call, session.options.get("-o") or ""
    if "," in kinds and output_format != "json":
        raise UsageError("error: the lab prints several types with -o json only")
    objects = [
        item
        for kind in kinds.split(",")
        for item in find_objects(session, kind, names, track_missing_secrets=True)
    ]
    items = [item for item in objects if item]
    single = len(names) + ("/" in kinds) == 1
    if output_format == "json":
        listed = {"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}}
        for item in items if single else [listed | {"items": items}]:
            call.print_lines(json.dumps(item, indent=4, sort_keys=True))
    elif output_format == "name":
        call.print_lines(*map(format_object_name, items))
    elif output_format.startswith("jsonpath="):
        call.write(_render_jsonpath(output_format.removeprefix("jsonpath="), items, single=single))
    elif output_format not in ("", "wide"):
        raise UsageError(
            f'error: the lab prints json, jsonpath, name and wide, not "{output_format}"'
        )
    elif items:
        call.write(tables.format_object_table(session, items, wide=output_format == "wide"))
    elif not objects:
        namespace = session.get_namespace(require_resource_type(call, kinds).kind)
        call.print_error(
            "No resources found" + (f" in {namespace} namespace." if namespace else "")
        )
    return int(None in objects and "--ignore-not-found" not in session.options)


async def kubectl_wait(session: KubectlSession, resource_argument: str, names: list[str]) -> int:
    """Emulate `wait --for=condition=TYPE[=STATUS]|delete KIND NAMES…|-l …|--all [--timeout=…]`."""
    wait_type, *condition = (session.options.get("--for") or "").split("=")
    if (wait_type, len(condition)) not in (("delete", 0), ("condition", 1), ("condition", 2)):
        raise UsageError("error: the lab waits --for=condition=… and --for=delete only")
    if wait_type == "delete":
        session.options.values["--ignore-not-found"] = ""
    objects = find_specified_objects(session, resource_argument, names)
    if condition and not objects:
        raise KubectlError("error: no matching resources found")
    if condition and None in objects:
        return 1
    timeout = parse_go_duration(session.options.get("--timeout") or "30s")
    for item in await wait_for_objects(session, list(filter(None, objects)), timeout, *condition):
        session.call.print_lines(f"{format_object_name(item)} condition met")
    return session.call.rc


async def wait_for_objects(
    session: KubectlSession, items: list[KubeObject], timeout: float | None, *condition: str
) -> list[KubeObject]:
    """Wait for the objects to meet the condition, or to be deleted, and return those that do.

    Each object that times out prints an error and sets the exit status to 1.
    """
    deadline, met = None if timeout is None else asyncio.get_running_loop().time() + timeout, []
    for item in items:
        try:
            async with asyncio.timeout_at(deadline):
                await session.wait_until(item, *condition)
            met.append(item)
        except TimeoutError:
            resource_name = (
                f"{RESOURCE_TYPES_BY_KIND[item['kind']].plural}/{item['metadata']['name']}"
            )
            session.call.fail(f"error: timed out waiting for the condition on {resource_name}")
    return met


def format_object_name(item: KubeObject) -> str:
    """Return the object's name as `-o name` prints it, such as `deployment.apps/web`."""
    kind, name = item["kind"], item["metadata"]["name"]
    return f"{RESOURCE_TYPES_BY_KIND[kind].qualify_name(kind.lower())}/{name}"


def find_specified_objects(
    session: KubectlSession, resource_argument: str, names: list[str]
) -> list[KubeObject | None]:
    """Call `find_objects` for a verb that requires names, a selector or `--all`."""
    if not (
        names or "/" in resource_argument or "-l" in session.options or "--all" in session.options
    ):
        raise UsageError("error: resource(s) were provided, but no name was specified")
    return list(find_objects(session, resource_argument, names, track_missing_secrets=False))


def require_resource_type(call: Invocation, kind: str) -> ResourceType:
    """Return the resource type with this name, or raise `KubectlError` if it is not served."""
    if (resource := find_resource_type(kind)) is None:
        call.record_unsupported(f"resource {kind}")
    elif resource.is_served(call.world.layout, call.world.phase, call.world.objects):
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
    """Yield the named objects, with None for a missing one, or else the selected objects."""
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
    """Return the object, or print kubectl's NotFound error and return None."""
    try:
        return require_existing_object(session.store, kind, namespace, name)
    except StatusError as error:
        if "--ignore-not-found" not in session.options:
            session.call.print_error(f"Error from server (NotFound): {error}")
        return None


def _render_jsonpath(template: str, items: list[KubeObject], *, single: bool) -> str:
    """Render a JSONPath template of fields and literals, such as `{.metadata.uid}{" "}`.

    For a list, the whole template must be one `range` over its items.
    """
    loop = re.fullmatch(r"\{range \.items\[\*\]\}(.*)\{end\}", template)
    template = loop[1] if loop else template
    if single == bool(loop) or "{" in _JSONPATH_FIELD_PATTERN.sub("", template):
        raise UsageError("error: the lab fills in plain fields only, of a list in a `range`")

    def value(item: KubeObject, match: re.Match[str]) -> str:
        field_value = get_nested_field(item, match[1]) if match[1] else json.loads(match[2])
        return field_value if isinstance(field_value, str) else format_compact_json(field_value)

    return "".join(_JSONPATH_FIELD_PATTERN.sub(partial(value, item), template) for item in items)
