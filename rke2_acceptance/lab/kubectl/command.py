"""kubectl 1.36.3, as far as the suite sends or advises it (captures: kube-1.36.3.out)."""

import json
from itertools import pairwise

from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.api.server import TIMED_OUT, UNKNOWN_PATH
from rke2_acceptance.lab.api.statuses import PLAIN, StatusError
from rke2_acceptance.lab.cluster.census import is_ready
from rke2_acceptance.lab.cluster.kubelet import logs
from rke2_acceptance.lab.kubectl import changes, marks, tables
from rke2_acceptance.lab.kubectl.drain import cordon, drain
from rke2_acceptance.lab.kubectl.get import get, wait
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError, connect
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.subjects.pods.in_container import execute_in_pod
from rke2_acceptance.lab.tools.call import Call, UsageError, split

# Flags of every verb, and of each; one that takes a value ends with `=`.
_COMMON = "--kubeconfig= -n|--namespace= -s|--server= --request-timeout= --insecure-skip-tls-verify"
_VERBS = {
    "apply": "-f|--filename=",
    "cordon": "",
    "create": "-f|--filename= --from-literal= -o|--output=",
    "delete": "--ignore-not-found -l|--selector= --all -f|--filename= --wait= --timeout= --force "
    "--now --grace-period=",
    "describe": "",
    "drain": "--ignore-daemonsets --delete-emptydir-data --force --timeout= --grace-period=",
    "exec": "-c|--container= -i|--stdin -t|--tty -q|--quiet",
    "expose": "--port=",
    "get": "-A|--all-namespaces --ignore-not-found -l|--selector= --field-selector= --raw= "
    "-o|--output= --no-headers --show-labels -L|--label-columns=",
    "label": "--overwrite",
    "logs": "-c|--container= -p|--previous --tail=",
    "run": "--image= --restart= -l|--labels= --overrides= --command",
    "taint": "--overwrite",
    "uncordon": "",
    "version": "--client",
    "wait": "--for= --timeout= -l|--selector= --all -A|--all-namespaces",
}
_VERSION = f"Client Version: {layout.RKE2}\nKustomize Version: v5.7.1"


async def kubectl(call: Call) -> int:
    """`kubectl [OPTIONS] VERB …`."""
    pairs = pairwise(["", *call.arguments])
    verbs = (word for before, word in pairs if before not in ("-n", "--namespace"))
    known = next((_VERBS[word] for word in verbs if word in _VERBS), "")
    flags = f"{_COMMON} {known}".split()
    options = split(
        call.arguments,
        flags=[flag for flag in flags if not flag.endswith("=")],
        valued=[flag[:-1] for flag in flags if flag.endswith("=")],
        name="kubectl",
        refuse="error: unknown flag: {flag}\nSee 'kubectl --help' for usage.",
    )
    verb, *words = options.rest or [""]
    if verb not in _VERBS:
        raise UsageError(f'error: unknown command "{verb}" for "kubectl"')
    if "--client" in options:
        call.say(_VERSION)
        return 0
    try:
        run = await connect(call, options)
        return await _play(run, verb, words) if run else 1
    except StatusError as error:
        call.complain(f"Error from server ({error.reason}): {error}")
    except KubectlError as error:
        call.complain(str(error))
    return 1


async def _play(run: Kubectl, verb: str, words: list[str]) -> int:
    call, container = run.call, run.options.get("-c") or ""
    match verb, *words:
        case ["version"]:
            call.say(f"{_VERSION}\nServer Version: {layout.RKE2}")
        case ["get"] if path := run.options.get("--raw"):
            _raw(run, path)
        case _ if not call.world.etcd_serves(run.host):
            raise StatusError(504, "Timeout", f"{TIMED_OUT} ({verb} {''.join(words[:1])})")
        case "get", kinds, *names:
            return get(run, kinds, names)
        case "wait", kind, *names:
            return await wait(run, kind, names)
        case "exec", target, *command if command:
            return await execute_in_pod(call, _pod_of(run, target), container, command)
        case "logs", pod:
            _logs(run, run.named("Pod", pod), container)
        case "describe", kind, name:
            call.write(tables.node_description(run.named("Node", f"{kind}/{name}")))
        case _:
            return await _change(run, verb, words)
    return 0


async def _change(run: Kubectl, verb: str, words: list[str]) -> int:
    match verb, *words:
        case "delete", *_:
            return await changes.delete(run, words)
        case "apply" | "create", *_:
            await changes.make(run, words, apply=verb == "apply")
        case "run", name, *command:
            changes.run_pod(run, name, command)
        case "expose", kind, name if "--port" in run.options:
            changes.expose(run, run.named("Pod", f"{kind}/{name}"))
        case "label" | "taint", _, _, *_:
            marks.mark(run, verb, words)
        case "cordon" | "uncordon", node:
            cordon(run, run.named("Node", node), wanted=verb == "cordon")
        case "drain", node:
            await drain(run, run.named("Node", node))
        case _:
            raise UsageError(f"error: the lab does not know `{verb} {' '.join(words)}`")
    return 0


def _pod_of(run: Kubectl, target: str) -> Object:
    """Return the named pod, or for `daemonset/NAME` one of its pods, preferably a Ready one."""
    if not target.startswith("daemonset/"):
        return run.named("Pod", target)
    owner = run.named("DaemonSet", target)
    labels = owner["spec"]["selector"]["matchLabels"]
    pods = run.call.world.objects_of(run.host).select("Pod", owner["metadata"]["namespace"], labels)
    if not pods:
        raise KubectlError("error: timed out waiting for the condition")
    return max(pods, key=is_ready)


def _raw(run: Kubectl, path: str) -> None:
    answer = apiserver.answer(run.call.world, run.host, "GET", path, run.client)
    if not answer.known:
        run.call.mystery(f"API {path}")
    if answer.status == 500:
        body = json.dumps(answer.body.rstrip("\n"))
        text = f"an error on the server ({body}) has prevented the request from succeeding"
        raise StatusError(500, "InternalError", text)
    if answer.status == 404 and answer.content_type == PLAIN:
        raise StatusError(404, "NotFound", UNKNOWN_PATH)
    if answer.status != 200:
        raise StatusError(answer.status, answer.document["reason"], answer.document["message"])
    run.call.write(answer.body)


def _logs(run: Kubectl, pod: Object, container: str) -> None:
    names = [each["name"] for each in pod["spec"]["containers"]]
    if not container and len(names) > 1:
        run.call.complain(f'Defaulted container "{names[0]}" out of: {", ".join(names)}')
    query = {"container": container or names[0], "tailLines": run.options.get("--tail") or ""}
    if "-p" in run.options:
        query["previous"] = "true"
    run.call.write(logs.read(run.call.world, pod, lambda key: query.get(key, "")))
