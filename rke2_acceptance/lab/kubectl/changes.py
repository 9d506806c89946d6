"""kubectl create, apply and delete."""

from __future__ import annotations

import json

import yaml

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import Object, key_of, merged
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.api.statuses import StatusError, existing
from rke2_acceptance.lab.kubectl.get import find, served
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError
from rke2_acceptance.lab.model.filesystem import FileError
from rke2_acceptance.lab.tools.call import Call, UsageError

_LAST = "kubectl.kubernetes.io/last-applied-configuration"


async def make(run: Kubectl, words: list[str], *, apply: bool) -> None:
    """`create|apply -f FILE|-`, `create namespace NAME`, `create configmap NAME`."""
    match words:
        case [] if path := run.options.get("-f", "--filename"):
            for document in await _manifests(run.call, path):
                _put(run, document, apply=apply)
        case ("configmap" | "cm" | "namespace" | "ns") as word, name if not apply:
            kind = served(run.call, word).kind
            body: Object = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
            if literal := run.options.get("--from-literal"):
                key, _, value = literal.partition("=")
                body["data"] = {key: value}
            try:
                _put(run, body, apply=False)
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


def _put(run: Kubectl, body: Object, *, apply: bool) -> None:
    world, resource = run.call.world, served(run.call, str(body.get("kind")))
    if not (name := dig(body, "metadata.name")):
        raise UsageError("error: resource name may not be empty")
    default = run.namespace(resource.kind)
    namespace = default and (body["metadata"].get("namespace") or default)
    if apply:
        body = merged(body, {"metadata": {"annotations": {_LAST: json.dumps(body) + "\n"}}})
    if apply and (there := run.store.get(resource.kind, namespace, name)):
        item = writes.merge(world, run.store, there, body)
        done = "unchanged" if item == there else "configured"
    else:
        item, done = writes.add(world, run.host, Target(resource, namespace), body), "created"
    title = f"{resource.grouped(resource.kind.lower())}/{name}"
    forms = {"json": json.dumps(item, indent=4, sort_keys=True), "name": title}
    run.call.say(forms.get(run.options.get("-o", "--output") or "", f"{title} {done}"))


async def delete(run: Kubectl, what: str, names: list[str]) -> int:
    """`delete KIND NAMES…|-l … [--ignore-not-found] [--wait=false]`."""
    if not (names or "/" in what or run.options.get("-l", "--selector")):
        raise UsageError("error: resource(s) were provided, but no name was specified")
    call, found = run.call, list(find(run, what, names, looks=False))
    for item in filter(None, found):
        kind, namespace, name = key_of(item)
        writes.remove(call.world, run.store, existing(run.store, kind, namespace, name), {})
        where = f" from {namespace} namespace" if namespace else ""
        call.say(f'{kind.lower()} "{name}" deleted{where}')
    if not found:
        call.say("No resources found")
    if run.options.get("--wait") != "false" and call.world.timeline.runs:
        for item in filter(None, found):
            await run.gone(item)
    return int(None in found and "--ignore-not-found" not in run.options)
