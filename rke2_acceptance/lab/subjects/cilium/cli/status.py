"""`cilium status`: what the CLI collects from the API and from each agent (cilium-cli v0.19.1)."""

from __future__ import annotations

import asyncio
import json
import time
from collections import Counter, defaultdict
from typing import TYPE_CHECKING

from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.subjects.cilium.cilium import SYSTEM, is_ready, pods_of, runs
from rke2_acceptance.lab.subjects.cilium.cli.command import objects
from rke2_acceptance.lab.subjects.cilium.networks import on_pod_network
from rke2_acceptance.lab.subjects.imitation import go_flags
from rke2_acceptance.lab.subjects.pods.in_container import find_host
from rke2_acceptance.lab.tools.clocks import duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.lab.api.objects import Object
    from rke2_acceptance.lab.model.world import World
    from rke2_acceptance.lab.tools.call import Call


_RETRY = 2.0
_DEPLOYMENTS = ("cilium-operator", "hubble-relay", "hubble-ui", "clustermesh-apiserver")
_KINDS = {"cilium": "DaemonSet", "cilium-envoy": "DaemonSet"} | dict.fromkeys(
    _DEPLOYMENTS, "Deployment"
)
_RED, _GREEN, _YELLOW, _BLUE, _MAGENTA, _CYAN = (f"\x1b[{code}m" for code in range(31, 37))
_RESET = "\x1b[0m"
_DRAWING = (
    (f"{_YELLOW}    /¯¯\\\n{_CYAN} /¯¯{_YELLOW}\\__/{_GREEN}¯¯\\", "Cilium:", "cilium"),
    (f"{_CYAN} \\__{_RED}/¯¯\\{_GREEN}__/", "Operator:", "cilium-operator"),
    (f"{_GREEN} /¯¯{_RED}\\__/{_MAGENTA}¯¯\\", "Envoy DaemonSet:", "cilium-envoy"),
    (f"{_GREEN} \\__{_BLUE}/¯¯\\{_MAGENTA}__/", "Hubble Relay:", "hubble-relay"),
    (f"{_BLUE}    \\__/", "ClusterMesh:", "clustermesh-apiserver"),
)


async def run(call: Call, arguments: Sequence[str]) -> int:
    """`cilium status [-o json|summary] [--wait] [--wait-duration T] [--interactive=BOOL]`."""
    options = go_flags("cilium", arguments, "--wait", "-o|--output --wait-duration --interactive")
    limit = duration("cilium", options.get("--wait-duration") or "300s")
    until = time.monotonic() + limit
    while (found := await _Status().collect(call)).troubles and "--wait" in options:
        if time.monotonic() > until:
            call.complain("\n".join(found.summary()))
            why = "timeout while waiting for status to become successful: context deadline exceeded"
            return call.fail(f"\nError: Unable to determine status:  {why}")
        await asyncio.sleep(min(_RETRY, limit))
    as_json = options.get("-o") == "json"
    call.say(json.dumps(found.document(), indent=1) if as_json else "\n".join(found.summary()))
    failed = ", ".join(found.failed)
    return call.fail(f"status check failed: [{failed}]") if failed else 0


def _entry(*, disabled: bool = False) -> Object:
    return {"Errors": [], "Warnings": [], "Disabled": disabled}


def _go_error(text: str) -> Object:
    """Return an error as Go serializes it: only those of the API have exported fields."""
    if not text.endswith("not found"):
        return {}
    status = {"metadata": {}, "status": "Failure", "message": text}
    return {"ErrStatus": status | {"reason": "NotFound", "code": 404}}


class _Status:
    """What is collected at one moment."""

    def __init__(self) -> None:
        self.troubles: list[tuple[str, str, str, str]] = []  # level, component, pod, text
        self.failed: list[str] = []  # what could not be collected
        self.disabled: list[str] = []  # components without a controller
        self.counts: Object = {}
        self.agents: Object = {}
        self.endpoints: Object = {}
        self.images = defaultdict[str, Counter[str]](Counter)
        self.phases = defaultdict[str, Counter[str]](Counter)
        self.pods, self.managed, self.chart = 0, 0, ""

    async def collect(self, call: Call) -> _Status:
        for name, kind in _KINDS.items():
            store = await objects(call, f"/apis/apps/v1/namespaces/{SYSTEM}/{kind.lower()}s/{name}")
            if not isinstance(store, str) and (controller := store.peek(kind, SYSTEM, name)):
                self._count(name, controller["status"], list(pods_of(store, name)))
            elif isinstance(store, str) or name == "cilium":
                why = store if isinstance(store, str) else 'daemonsets.apps "cilium" not found'
                self.failed.append(why)
                self.troubles.append(("Errors", name, name, why))
            else:
                self.disabled.append(name)
        if not isinstance(store := await objects(call, "/api/v1/pods"), str):
            for pod in filter(runs, pods_of(store, "cilium")):
                self._ask_agent(call.world, pod)
            pods = [pod for pod in store.each("Pod") if not pod["spec"].get("hostNetwork")]
            self.pods = sum(pod["status"].get("phase") in ("Running", "Pending") for pod in pods)
            self.managed = sum(map(on_pod_network, pods))
        charts = (each.chart for each in call.world.operations.releases if each.name == "cilium")
        self.chart = next(charts, "").removeprefix("cilium-")
        return self

    def _count(self, name: str, status: Object, pods: list[Object]) -> None:
        kind, ready = _KINDS[name], sum(map(is_ready, pods))
        desired = status["desiredNumberScheduled" if kind == "DaemonSet" else "replicas"]
        self.counts[name] = {"Type": kind, "Desired": desired, "Ready": ready, "Available": ready}
        self.counts[name]["Unavailable"] = max(0, desired - ready)
        if desired > ready:
            text = f"{desired - ready} pods of {kind} {name} are not ready"
            self.troubles.append(("Errors", name, name, text))
        for pod in pods:
            phase = pod["status"].get("phase", "Pending")
            self.phases[name][phase] += 1
            self.images[name].update(each["image"] for each in pod["spec"]["containers"])
            if phase == "Pending":
                self.troubles.append(("Warnings", name, pod["metadata"]["name"], "pod is pending"))

    def _ask_agent(self, world: World, pod: Object) -> None:
        """The CLI runs `cilium-dbg status` in each agent; this is a part of its answer."""
        name, host = pod["metadata"]["name"], find_host(world, pod)
        if host is None or not host.posts or not is_ready(pod):
            crashing = "CrashLoopBackOff" in json.dumps(pod["status"].get("containerStatuses"))
            state = "is in CrashLoopBackOff, exited with code 1" if crashing else "is not running"
            text = (
                f"unable to retrieve cilium status: container cilium-agent {state}: "
                f"try 'kubectl -n kube-system logs -c cilium-agent {name}'"
            )
            self.troubles.append(("Errors", "cilium", name, text))
            self.agents[name] = self.endpoints[name] = None
            return
        self.endpoints[name] = [{"id": 1, "status": {"state": "ready"}}]
        said = self.agents[name] = {
            "cilium": {"state": "Ok", "msg": f"{layout.CILIUM} (v{layout.CILIUM}-5c4bd2f1)"},
            "cluster": {"ciliumHealth": {"state": "Ok"}, "self": f"default/{host.name}"},
            "controllers": [],
            "hubble": {"state": "Ok"},
            "ipam": {"status": "IPv4: 5/254 allocated from 10.42.0.0/24, "},
            "kubernetes": {"state": "Ok", "msg": "1.36 (v1.36.3+rke2r1) [linux/amd64]"},
            "kvstore": {"state": "Disabled"},
            "nodeMonitor": {"cpus": 4, "npages": 64, "pagesize": 4096},
        }
        if host.name not in world.cilium.ailments:
            return
        part, state, text = world.cilium.ailments[host.name]
        if part == "controller":
            failing = {"consecutive-failure-count": 7, "last-failure-msg": text}
            said["controllers"] = [{"name": "sync-to-k8s-ciliumendpoint", "status": failing}]
            level, who = (
                "Errors",
                "controller sync-to-k8s-ciliumendpoint is failing since 3m2s (7x)",
            )
        else:
            said[part] = {"state": state, "msg": text}
            level, who = "Warnings" if state == "Warning" else "Errors", part.capitalize()
        self.troubles.append((level, "cilium", name, f"{who}: {text}"))

    def document(self) -> Object:
        """Return the JSON report, which leaves out what is empty."""
        listed = (name for name in _KINDS if name in _DEPLOYMENTS or name in self.disabled)
        errors = {name: {name: _entry(disabled=name in self.disabled)} for name in listed}
        for level, name, pod, text in self.troubles:
            errors.setdefault(name, {}).setdefault(pod, _entry())[level].append(text)
        document = {
            "image_count": self.images,
            "phase_count": self.phases,
            "pod_state": self.counts,
            "pods_count": {"all": self.pods, "by_cilium": self.managed},
            "cilium_status": self.agents,
            "cilium_endpoints": self.endpoints,
            "errors": errors,
            "collection_errors": [_go_error(text) for text in self.failed],
            "helm_chart_version": self.chart,
        }
        return {key: value for key, value in document.items() if value}

    def summary(self) -> Iterator[str]:
        """The lines of its text: colours and drawing, in a pipe too."""
        counted = Counter(row[:2] for row in self.troubles)
        for drawn, title, name in _DRAWING:
            words = [
                f"{colour}{counted[level, name]} {level.lower()}{_RESET}"
                for level, colour in (("Errors", _RED), ("Warnings", _YELLOW))
                if counted[level, name]
            ]
            quiet = f"{_CYAN}disabled{_RESET}" if name in self.disabled else f"{_GREEN}OK{_RESET}"
            yield f"{drawn}{_RESET}    {title:<18} {', '.join(words) or quiet}"
        yield ""
        for name, counts in self.counts.items():
            told = [f"Desired: {counts['Desired']}"] if counts["Desired"] else []
            for word in filter(counts.get, ("Ready", "Available", "Unavailable")):
                told += [f"{word}: {_GREEN}{counts[word]}/{counts['Desired']}{_RESET}"]
            yield f"{counts['Type']:<22} {name:<24} {', '.join(told)}"
        yield f"{'Cluster Pods:':<22} {self.managed}/{self.pods} managed by Cilium"
        yield f"{'Helm chart version:':<22} {self.chart}"
        for level in ("Errors", "Warnings"):
            rows = (row[1:] for row in self.troubles if row[0] == level)
            for number, (name, pod, text) in enumerate(rows):
                yield f"{'' if number else level + ':':<22} {name:<16} {pod:<24} {text}"
