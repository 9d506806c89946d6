"""The kubectl commands that change objects, such as apply, delete, label, taint and drain.

The captures are in kube-1.36.3.out.
"""

import asyncio
import json
from collections import defaultdict
from itertools import compress

import yaml

from rke2_acceptance.common.workstation.yaml_loader import FastSafeLoader, load_yaml
from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES_BY_KIND,
    KubeObject,
    apply_merge_patch,
    get_object_key,
    with_public_kind,
)
from rke2_acceptance.lab.api.protocol import RequestTarget, StatusError, require_existing_object
from rke2_acceptance.lab.api.selectors import get_nested_field, list_matching_objects
from rke2_acceptance.lab.cluster.pod_index import get_controller_reference, is_pod_finished
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.kubectl.get import (
    find_specified_objects,
    format_object_name,
    get_object_or_print_error,
    require_resource_type,
    wait_for_objects,
)
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlError, KubectlSession
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Invocation, ParsedOptions, UsageError
from rke2_acceptance.lab.tools.clocks import format_go_duration, parse_go_duration

_LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
_FORCE_DELETE_WARNING = (
    "Warning: Immediate deletion does not wait for confirmation that the running resource has been "
    "terminated. The resource may continue to run on the cluster indefinitely."
)

_NO_OVERWRITE_MESSAGE = "and --overwrite is false"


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
        if documents := [document for document in yaml.load_all(text, FastSafeLoader) if document]:
            return documents
    except FileError:
        raise KubectlError(f'error: the path "{path}" does not exist') from None
    except yaml.YAMLError as error:
        message = f"error converting YAML to JSON: yaml: {error}"
        raise KubectlError(f"error: error parsing STDIN: {message}") from None
    raise KubectlError("error: no objects passed to apply")


def _get_manifest_key(session: KubectlSession, body: KubeObject) -> tuple[str, str, str]:
    """Return the kind, namespace and name of the object in a manifest."""
    group = str(body.get("apiVersion")).rpartition("/")[0]
    kind = require_resource_type(session.call, f"{body.get('kind')}.{group}".rstrip(".")).kind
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
    document = json.dumps(with_public_kind(item), indent=4, sort_keys=True)
    forms = {"json": document, "name": format_object_name(item)}
    session.call.print_lines(
        forms.get(session.options.get("-o") or "", f"{format_object_name(item)} {outcome}")
    )


def kubectl_patch(session: KubectlSession, kind: str, names: list[str]) -> int:
    """Emulate `kubectl patch KIND NAME -p PATCH` for a merge patch; return the exit status."""
    patch = load_yaml(session.options.values["-p"])
    if not isinstance(patch, dict):
        raise UsageError("error: the lab applies merge patches only")
    objects = find_specified_objects(session, kind, names)
    for item in filter(None, objects):
        writes.patch_object(session.call.world, session.store, item, patch)
        session.call.print_lines(f"{format_object_name(item)} patched")
    return int(None in objects)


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


def _build_grace_period_options(seconds: str | None) -> KubeObject:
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
            _build_grace_period_options(seconds),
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


def kubectl_label_or_taint(session: KubectlSession, verb: str, arguments: list[str]) -> None:
    """Emulate `kubectl label` or `kubectl taint` for one object, or `label nodes --all`.

    The forms are `label KIND NAME KEY=VALUE… KEY-…` and `taint node NAME KEY[=VALUE]:EFFECT…
    KEY[:EFFECT]-…`.
    """
    if "--all" in session.options and arguments[0] == "nodes":
        for node in session.store.select("Node"):
            kubectl_label_or_taint(
                session, verb, ["node", node["metadata"]["name"], *arguments[1:]]
            )
        return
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


def kubectl_cordon(session: KubectlSession, node: KubeObject, *, unschedulable: bool) -> None:
    """Make the node unschedulable, or schedulable again."""
    world, name = session.call.world, node["metadata"]["name"]
    outcome = "cordoned" if unschedulable else "uncordoned"
    if bool(node["spec"].get("unschedulable")) is unschedulable:
        outcome = f"already {outcome}"
    elif unschedulable or name not in world.faults.uncordon_ignored_nodes:
        writes.patch_object(
            world, session.store, node, {"spec": {"unschedulable": unschedulable or None}}
        )
    session.call.print_lines(f"node/{name} {outcome}")


async def kubectl_drain(session: KubectlSession, node: KubeObject) -> None:
    """Cordon the node, evict its pods, and wait until they are gone."""
    kubectl_cordon(session, node, unschedulable=True)
    call, name = session.call, node["metadata"]["name"]
    pods, messages = _plan_evictions(session, name)
    if errors := [message for message in messages if message.startswith("cannot")]:
        raise _drain_error(name, errors)
    if messages:
        call.print_error(f"Warning: {'; '.join(messages)}")
    timeout = parse_go_duration(session.options.get("--timeout") or "0s")
    results = await asyncio.gather(*(_evict_and_wait(session, pod, timeout) for pod in pods))
    if errors := [result for result in results if result]:
        listed = _format_errors(errors)
        call.print_error(
            f'There are pending pods in node "{name}" when an error occurred: {listed}'
        )
        for pod in compress(pods, results):
            call.print_error(f"pod/{pod['metadata']['name']}")
        raise _drain_error(name, errors)
    call.print_lines(f"node/{name} drained")


def _format_errors(errors: list[str]) -> str:
    """Return a single error unchanged, or several errors as a list in brackets."""
    return errors[0] if len(errors) == 1 else f"[{', '.join(errors)}]"


def _drain_error(node: str, errors: list[str]) -> KubectlError:
    """Return the error that kubectl reports when it cannot drain the node."""
    return KubectlError(
        f'error: unable to drain node "{node}" due to error: {_format_errors(errors)}, continuing '
        f"command...\nThere are pending nodes to be drained:\n {node}\n" + "\n".join(errors)
    )


def _plan_evictions(session: KubectlSession, node: str) -> tuple[list[KubeObject], list[str]]:
    """Return the pods to evict, and the errors and warnings with their pods grouped by reason."""
    pods, messages = [], defaultdict(list)
    selector = session.options.get("--pod-selector") or ""
    for pod in list_matching_objects(session.store, "Pod", "", selector, f"spec.nodeName={node}"):
        if MIRROR_ANNOTATION not in pod["metadata"].get("annotations", {}):
            message = (
                "" if is_pod_finished(pod) else _get_drain_warning_or_error(pod, session.options)
            )
            messages[message].append("/".join(get_object_key(pod)[1:]))
            if not message.startswith("ignoring"):
                pods.append(pod)
    return pods, [
        f"{reason}: {', '.join(pod_names)}"
        for reason, pod_names in sorted(messages.items())
        if reason
    ]


def _get_drain_warning_or_error(pod: KubeObject, options: ParsedOptions) -> str:
    """Return kubectl's warning or error about draining the pod, or an empty string."""
    owner = get_controller_reference(pod)
    if owner and owner["kind"] == "DaemonSet":
        if "--ignore-daemonsets" in options:
            return "ignoring DaemonSet-managed Pods"
        return "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)"
    scratch = any("emptyDir" in volume for volume in pod["spec"].get("volumes") or [])
    if scratch and "--delete-emptydir-data" not in options:
        return "cannot delete Pods with local storage (use --delete-emptydir-data to override)"
    if not owner and "--force" not in options:
        return "cannot delete Pods that declare no controller (use --force to override)"
    return "" if owner else "deleting Pods that declare no controller"


async def _evict_and_wait(session: KubectlSession, pod: KubeObject, timeout: float) -> str:
    """Evict the pod and wait until it is gone; return an error message or an empty string."""
    call, (_, namespace, name) = session.call, get_object_key(pod)
    path = f"/api/v1/namespaces/{namespace}/pods/{name}/eviction"
    body = json.dumps(
        {"deleteOptions": _build_grace_period_options(session.options.get("--grace-period"))}
    ).encode()
    error_prefix = f'error when evicting pods/"{name}" -n "{namespace}"'
    timeout_error = f"{error_prefix}: global timeout reached: {format_go_duration(timeout)}"
    try:
        async with asyncio.timeout(timeout or None):
            while True:
                call.print_lines(f"evicting pod {namespace}/{name}")
                response = apiserver.handle_api_request(
                    call.world, session.host, "POST", path, session.client, body=body
                )
                if response.status != 429:
                    break
                call.print_error(
                    f"{error_prefix} (will retry after 5s): {response.json_body['message']}"
                )
                await call.world.timeline.sleep(call.world.delays.eviction_retry)
            if response.status >= 400:
                return (
                    ""
                    if response.status == 404
                    else f"{error_prefix}: {response.json_body['message']}"
                )
            timeout_error = (
                f'error when waiting for pod "{name}" in namespace "{namespace}" to terminate: '
                "context deadline exceeded"
            )
            await session.wait_until(pod)
    except TimeoutError:
        return timeout_error
    call.print_lines(f"pod/{name} evicted")
    return ""
