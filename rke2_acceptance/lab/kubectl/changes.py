"""kubectl create, apply, run, expose and delete."""

import json

import yaml

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES_BY_KIND,
    KubeObject,
    apply_merge_patch,
    get_object_key,
)
from rke2_acceptance.lab.api.paths import RequestTarget
from rke2_acceptance.lab.api.responses import StatusError, require_existing_object
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.kubectl.get import (
    find_specified_objects,
    format_object_name,
    get_object_or_print_error,
    require_resource_type,
    wait_for_objects,
)
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlError, KubectlSession
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Invocation, UsageError
from rke2_acceptance.lab.tools.durations import parse_go_duration

_LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
_FORCE_DELETE_WARNING = (
    "Warning: Immediate deletion does not wait for confirmation that the running resource has been "
    "terminated. The resource may continue to run on the cluster indefinitely."
)


async def kubectl_create_or_apply(
    session: KubectlSession, arguments: list[str], *, apply: bool
) -> None:
    """Emulate `create|apply -f FILE|-`, `create namespace NAME`, `create configmap NAME`."""
    if session.options.get("-o") not in (None, "json", "name"):
        raise UsageError("error: the lab prints created objects as json and name only")
    match arguments:
        case [] if path := session.options.get("-f"):
            for document in await _read_manifests(session.call, path):
                _submit_object(session, document, apply=apply)
        case ("configmap" | "cm" | "namespace" | "ns") as word, name if not apply:
            kind = require_resource_type(session.call, word).kind
            body: KubeObject = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
            if literals := session.options.get_all("--from-literal"):
                body["data"] = _parse_key_values(literals)
            try:
                _submit_object(session, body)
            except StatusError as error:
                if (kind, error.reason) == ("ConfigMap", "AlreadyExists"):
                    raise KubectlError(f"error: failed to create configmap: {error}") from None
                raise
        case _:
            raise UsageError("error: without -f the lab creates configmaps and namespaces only")


async def _read_manifests(call: Invocation, path: str) -> list[KubeObject]:
    """Read Kubernetes objects from a YAML file, or from stdin if the path is `-`."""
    try:
        stdin = call.streams.stdin
        text = (
            await stdin.read()
            if path == "-"
            else call.files.read(call.make_absolute(path), call.user)
        )
        if documents := [document for document in yaml.safe_load_all(text) if document]:
            return documents
    except FileError:
        raise KubectlError(f'error: the path "{path}" does not exist') from None
    except yaml.YAMLError as error:
        message = f"error converting YAML to JSON: yaml: {error}"
        raise KubectlError(f"error: error parsing STDIN: {message}") from None
    raise KubectlError("error: no objects passed to apply")


def _get_manifest_key(session: KubectlSession, body: KubeObject) -> tuple[str, str, str]:
    """Return the kind, namespace and name of the object in a manifest."""
    kind = require_resource_type(session.call, str(body.get("kind"))).kind
    if not (name := get_nested_field(body, "metadata.name")):
        raise UsageError("error: resource name may not be empty")
    default = session.get_namespace(kind)
    return kind, default and (body["metadata"].get("namespace") or default), name


def _submit_object(
    session: KubectlSession, body: KubeObject, outcome: str = "created", *, apply: bool = False
) -> None:
    """Create the object, or patch an existing one if `apply` is true, and print the result."""
    world, (kind, namespace, name) = session.call.world, _get_manifest_key(session, body)
    if apply:
        body = apply_merge_patch(
            body, {"metadata": {"annotations": {_LAST_APPLIED_ANNOTATION: json.dumps(body) + "\n"}}}
        )
    if apply and (existing := session.store.get(kind, namespace, name)):
        item = writes.patch_object(world, session.store, existing, body)
        outcome = "unchanged" if item == existing else "configured"
    else:
        item = writes.create_object(
            world, session.host, RequestTarget(RESOURCE_TYPES_BY_KIND[kind], namespace), body
        )
    forms = {"json": json.dumps(item, indent=4, sort_keys=True), "name": format_object_name(item)}
    session.call.print_lines(
        forms.get(session.options.get("-o") or "", f"{format_object_name(item)} {outcome}")
    )


def kubectl_run(session: KubectlSession, name: str, command: list[str]) -> None:
    """Emulate `kubectl run`, which creates a pod from `--image` and an optional command."""
    options = session.options
    if "--image" not in options:
        raise KubectlError('error: required flag(s) "image" not set')
    container: KubeObject = {"image": options.get("--image"), "name": name}
    if command:
        container["command" if "--command" in options else "args"] = command
    labels = _parse_key_values((options.get("-l") or f"run={name}").split(","))
    spec = {"containers": [container], "restartPolicy": options.get("--restart") or "Always"}
    body = {"kind": "Pod", "metadata": {"labels": labels, "name": name}, "spec": spec}
    _submit_object(session, apply_merge_patch(body, json.loads(options.get("--overrides") or "{}")))


def kubectl_expose(session: KubectlSession, pod: KubeObject) -> None:
    """Emulate `expose pod NAME --port=N`."""
    if not (labels := pod["metadata"].get("labels")):
        message = "the pod has no labels"
        raise KubectlError(f"error: couldn't retrieve selectors via --selector flag: {message}")
    port = int(session.options.values["--port"])
    spec = {"ports": [{"port": port, "protocol": "TCP", "targetPort": port}], "selector": labels}
    metadata = {"labels": labels, "name": pod["metadata"]["name"]}
    _submit_object(session, {"kind": "Service", "metadata": metadata, "spec": spec}, "exposed")


def _parse_key_values(arguments: list[str]) -> dict[str, str]:
    """Convert KEY=VALUE arguments to a dictionary."""
    return dict(word.partition("=")[::2] for word in arguments)


def build_grace_period_options(seconds: str | None) -> KubeObject:
    """Return the DeleteOptions for `--grace-period`. A negative value keeps the default."""
    return {"gracePeriodSeconds": int(seconds)} if seconds and seconds.isdigit() else {}


async def kubectl_delete(session: KubectlSession, arguments: list[str]) -> int:
    """Emulate `kubectl delete` by names, selector, `--all` or file; return the exit status."""
    call, options = session.call, session.options
    if path := options.get("-f"):
        keys = [
            _get_manifest_key(session, document) for document in await _read_manifests(call, path)
        ]
        objects = [get_object_or_print_error(session, *key) for key in keys]
    else:
        objects = find_specified_objects(session, "".join(arguments[:1]), arguments[1:])
    forced, items = "--force" in options, list(filter(None, objects))
    seconds = options.get("--grace-period") or ("0" if forced else "")
    if "--now" in options or (seconds == "0" and not forced):
        seconds = "1"
    if seconds == "0":
        call.print_error(_FORCE_DELETE_WARNING)
    for item in items:
        kind, namespace, name = get_object_key(item)
        writes.delete_object(
            call.world,
            session.store,
            require_existing_object(session.store, *get_object_key(item)),
            build_grace_period_options(seconds),
        )
        outcome = "force deleted" if seconds == "0" else "deleted"
        location = f" from {namespace} namespace" if namespace else ""
        call.print_lines(
            f'{RESOURCE_TYPES_BY_KIND[kind].qualify_name(kind.lower())} "{name}" '
            f"{outcome}{location}"
        )
    if not objects:
        call.print_lines("No resources found")
    if options.get("--wait") != "false" and call.world.timeline.is_running:
        await wait_for_objects(
            session, items, parse_go_duration(options.get("--timeout") or "0") or None
        )
    return call.rc or int(None in objects and "--ignore-not-found" not in options)
