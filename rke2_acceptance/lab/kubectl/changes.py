"""kubectl create, apply, run, expose and delete."""

import json

import yaml

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import BY_KIND, Object, key_of, merged
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.api.statuses import StatusError, existing
from rke2_acceptance.lab.kubectl.get import chosen, in_time, looked_up, served, title
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Call, UsageError
from rke2_acceptance.lab.tools.durations import given

_LAST = "kubectl.kubernetes.io/last-applied-configuration"
_FORCED = (
    "Warning: Immediate deletion does not wait for confirmation that the running resource has been "
    "terminated. The resource may continue to run on the cluster indefinitely."
)


async def make(run: Kubectl, words: list[str], *, apply: bool) -> None:
    """`create|apply -f FILE|-`, `create namespace NAME`, `create configmap NAME`."""
    if run.options.get("-o") not in (None, "json", "name"):
        raise UsageError("error: the lab prints what it made as json and name only")
    match words:
        case [] if path := run.options.get("-f"):
            for document in await _manifests(run.call, path):
                _put(run, document, apply=apply)
        case ("configmap" | "cm" | "namespace" | "ns") as word, name if not apply:
            kind = served(run.call, word).kind
            body: Object = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
            if literals := run.options.every("--from-literal"):
                body["data"] = _pairs(literals)
            try:
                _put(run, body)
            except StatusError as error:
                if (kind, error.reason) == ("ConfigMap", "AlreadyExists"):
                    raise KubectlError(f"error: failed to create configmap: {error}") from None
                raise
        case _:
            raise UsageError("error: without -f the lab creates configmaps and namespaces only")


async def _manifests(call: Call, path: str) -> list[Object]:
    try:
        stdin = call.streams.stdin
        text = await stdin.read() if path == "-" else call.files.read(call.path(path), call.user)
        if documents := [each for each in yaml.safe_load_all(text) if each]:
            return documents
    except FileError:
        raise KubectlError(f'error: the path "{path}" does not exist') from None
    except yaml.YAMLError as error:
        why = f"error converting YAML to JSON: yaml: {error}"
        raise KubectlError(f"error: error parsing STDIN: {why}") from None
    raise KubectlError("error: no objects passed to apply")


def _place(run: Kubectl, body: Object) -> tuple[str, str, str]:
    """Kind, namespace and name of a manifest."""
    kind = served(run.call, str(body.get("kind"))).kind
    if not (name := dig(body, "metadata.name")):
        raise UsageError("error: resource name may not be empty")
    default = run.namespace(kind)
    return kind, default and (body["metadata"].get("namespace") or default), name


def _put(run: Kubectl, body: Object, done: str = "created", *, apply: bool = False) -> None:
    world, (kind, namespace, name) = run.call.world, _place(run, body)
    if apply:
        body = merged(body, {"metadata": {"annotations": {_LAST: json.dumps(body) + "\n"}}})
    if apply and (there := run.store.get(kind, namespace, name)):
        item = writes.merge(world, run.store, there, body)
        done = "unchanged" if item == there else "configured"
    else:
        item = writes.add(world, run.host, Target(BY_KIND[kind], namespace), body)
    forms = {"json": json.dumps(item, indent=4, sort_keys=True), "name": title(item)}
    run.call.say(forms.get(run.options.get("-o") or "", f"{title(item)} {done}"))


def run_pod(run: Kubectl, name: str, command: list[str]) -> None:
    """`run NAME --image=… [--restart=…] [--labels=…] [--overrides=JSON] [--command] [-- ARGV]`."""
    options = run.options
    if "--image" not in options:
        raise KubectlError('error: required flag(s) "image" not set')
    container: Object = {"image": options.get("--image"), "name": name}
    if command:
        container["command" if "--command" in options else "args"] = command
    labels = _pairs((options.get("-l") or f"run={name}").split(","))
    spec = {"containers": [container], "restartPolicy": options.get("--restart") or "Always"}
    body = {"kind": "Pod", "metadata": {"labels": labels, "name": name}, "spec": spec}
    _put(run, merged(body, json.loads(options.get("--overrides") or "{}")))


def expose(run: Kubectl, pod: Object) -> None:
    """`expose pod NAME --port=N`."""
    if not (labels := pod["metadata"].get("labels")):
        why = "the pod has no labels"
        raise KubectlError(f"error: couldn't retrieve selectors via --selector flag: {why}")
    port = int(run.options.values["--port"])
    spec = {"ports": [{"port": port, "protocol": "TCP", "targetPort": port}], "selector": labels}
    metadata = {"labels": labels, "name": pod["metadata"]["name"]}
    _put(run, {"kind": "Service", "metadata": metadata, "spec": spec}, "exposed")


def _pairs(words: list[str]) -> dict[str, str]:
    return dict(word.partition("=")[::2] for word in words)


def grace(seconds: str | None) -> Object:
    """The DeleteOptions of `--grace-period`; a negative one is the object's own."""
    return {"gracePeriodSeconds": int(seconds)} if seconds and seconds.isdigit() else {}


async def delete(run: Kubectl, words: list[str]) -> int:
    """`delete KIND NAMES…|-l …|--all | -f FILE [--ignore-not-found] [--wait=false] [--force]`."""
    call, options = run.call, run.options
    if path := options.get("-f"):
        places = [_place(run, document) for document in await _manifests(call, path)]
        found = [looked_up(run, *place) for place in places]
    else:
        found = chosen(run, "".join(words[:1]), words[1:])
    forced, items = "--force" in options, list(filter(None, found))
    seconds = options.get("--grace-period") or ("0" if forced else "")
    if "--now" in options or (seconds == "0" and not forced):
        seconds = "1"
    if seconds == "0":
        call.complain(_FORCED)
    for item in items:
        kind, namespace, name = key_of(item)
        writes.remove(call.world, run.store, existing(run.store, *key_of(item)), grace(seconds))
        done = "force deleted" if seconds == "0" else "deleted"
        where = f" from {namespace} namespace" if namespace else ""
        call.say(f'{BY_KIND[kind].grouped(kind.lower())} "{name}" {done}{where}')
    if not found:
        call.say("No resources found")
    if options.get("--wait") != "false" and call.world.timeline.runs:
        await in_time(run, items, given(options.get("--timeout") or "0") or None)
    return call.rc or int(None in found and "--ignore-not-found" not in options)
