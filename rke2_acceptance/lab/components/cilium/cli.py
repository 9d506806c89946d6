"""A simulation of the cilium CLI v0.19.1, with `version`, `status` and `hubble port-forward`."""

import asyncio
import json
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from rke2_acceptance.lab.components.cilium.cilium import (
    SYSTEM_NAMESPACE,
    is_on_pod_network,
    is_pod_ready,
    is_pod_running,
    iterate_cilium_pods,
)
from rke2_acceptance.lab.components.cilium.connectivity_test import run_connectivity_test
from rke2_acceptance.lab.components.pods.in_container import find_pod_host
from rke2_acceptance.lab.kubectl.kubeconfig import connect_to_object_store
from rke2_acceptance.lab.tools.call import Invocation, UsageError, parse_go_flags
from rke2_acceptance.lab.tools.clocks import parse_time_interval
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.model.world import World

_RETRY_INTERVAL_SECONDS = 2.0
_DEPLOYMENTS = ("cilium-operator", "hubble-relay", "hubble-ui", "clustermesh-apiserver")
_COMPONENT_KINDS = {"cilium": "DaemonSet", "cilium-envoy": "DaemonSet"} | dict.fromkeys(
    _DEPLOYMENTS, "Deployment"
)
_RED, _GREEN, _YELLOW, _BLUE, _MAGENTA, _CYAN = (f"\x1b[{code}m" for code in range(31, 37))
_RESET = "\x1b[0m"
_LOGO_ROWS = (
    (f"{_YELLOW}    /¯¯\\\n{_CYAN} /¯¯{_YELLOW}\\__/{_GREEN}¯¯\\", "Cilium:", "cilium"),
    (f"{_CYAN} \\__{_RED}/¯¯\\{_GREEN}__/", "Operator:", "cilium-operator"),
    (f"{_GREEN} /¯¯{_RED}\\__/{_MAGENTA}¯¯\\", "Envoy DaemonSet:", "cilium-envoy"),
    (f"{_GREEN} \\__{_BLUE}/¯¯\\{_MAGENTA}__/", "Hubble Relay:", "hubble-relay"),
    (f"{_BLUE}    \\__/", "ClusterMesh:", "clustermesh-apiserver"),
)

_FIRST_FREE_PORT = 32_768


async def cilium(call: Invocation) -> int:
    """Simulate `cilium COMMAND …` by calling the function of that subcommand."""
    if call.arguments in (("version",), ("version", "--client")):
        await _print_version(call)
        return 0
    subcommands = {
        ("connectivity", "test"): run_connectivity_test,
        ("hubble", "port-forward"): _run_port_forward,
        ("status",): _run_status,
    }
    for words, run in subcommands.items():
        if call.arguments[: len(words)] == words:
            return await run(call, call.arguments[len(words) :])
    raise UsageError(f'Error: unknown command "{" ".join(call.arguments[:2])}" for "cilium"')


async def _print_version(call: Invocation) -> None:
    """Print the output of `cilium version`."""
    operations = call.world.operations
    version = operations.versions["cilium-cli"]
    call.print_lines(f"cilium-cli: {version} compiled with go1.25.5 on linux/amd64")
    call.print_lines("cilium image (default): v1.18.5\ncilium image (stable): unknown")
    if "--client" not in call.arguments:
        store = await connect_to_object_store(call, "/api/v1/namespaces/kube-system/secrets")
        reason = store if isinstance(store, str) else "release: not found"
        versions = [
            release.app_version
            for release in operations.releases
            if release.name in ("cilium", "rke2-cilium")
        ]
        unknown = f"unknown. Unable to obtain cilium version. Reason: {reason}"
        call.print_lines(
            f"cilium image (running): {versions[0] if versions and reason != store else unknown}"
        )


async def _run_status(call: Invocation, arguments: Sequence[str]) -> int:
    """Simulate `cilium status`.

    It supports `-o json|summary`, `--wait`, `--wait-duration T` and `--interactive=BOOL`.
    """
    options = parse_go_flags(
        "cilium", arguments, "--wait", "-o|--output --wait-duration --interactive"
    )
    timeout = parse_time_interval("cilium", options.get("--wait-duration") or "300s")
    deadline = time.monotonic() + timeout
    while (status := await _CiliumStatus().collect(call)).problems and "--wait" in options:
        if time.monotonic() > deadline:
            call.print_error("\n".join(status.format_summary()))
            message = (
                "timeout while waiting for status to become successful: context deadline exceeded"
            )
            return call.fail(f"\nError: Unable to determine status:  {message}")
        await asyncio.sleep(min(_RETRY_INTERVAL_SECONDS, timeout))
    as_json = options.get("-o") == "json"
    call.print_lines(
        json.dumps(status.build_json_report(), indent=1)
        if as_json
        else "\n".join(status.format_summary())
    )
    failed = ", ".join(status.collection_errors)
    return call.fail(f"status check failed: [{failed}]") if failed else 0


def _build_error_entry(*, disabled: bool = False) -> KubeObject:
    """Build an empty errors-and-warnings entry for the JSON output of `cilium status`."""
    return {"Errors": [], "Warnings": [], "Disabled": disabled}


def _serialize_go_error(text: str) -> KubeObject:
    """Return an error as Go serializes it: only those of the API have exported fields."""
    if not text.endswith("not found"):
        return {}
    status = {"metadata": {}, "status": "Failure", "message": text}
    return {"ErrStatus": status | {"reason": "NotFound", "code": 404}}


class _CiliumStatus:
    """The status of Cilium, as collected at one moment."""

    def __init__(self) -> None:
        # Each problem is a level, a component, a pod and a message.
        self.problems: list[tuple[str, str, str, str]] = []
        self.collection_errors: list[str] = []
        # Components that have no DaemonSet or Deployment.
        self.disabled_components: list[str] = []
        self.pod_states: KubeObject = {}
        self.agent_statuses: KubeObject = {}
        self.endpoints: KubeObject = {}
        self.image_counts = defaultdict[str, Counter[str]](Counter)
        self.phase_counts = defaultdict[str, Counter[str]](Counter)
        self.pod_count, self.managed_pod_count, self.chart_version = 0, 0, ""

    async def collect(self, call: Invocation) -> _CiliumStatus:
        """Query every component and agent, and return this object."""
        for name, kind in _COMPONENT_KINDS.items():
            store = await connect_to_object_store(
                call, f"/apis/apps/v1/namespaces/{SYSTEM_NAMESPACE}/{kind.lower()}s/{name}"
            )
            if not isinstance(store, str) and (
                controller := store.peek(kind, SYSTEM_NAMESPACE, name)
            ):
                self._count_component_pods(
                    name, controller["status"], list(iterate_cilium_pods(store, name))
                )
            elif isinstance(store, str) or name == "cilium":
                message = store if isinstance(store, str) else 'daemonsets.apps "cilium" not found'
                self.collection_errors.append(message)
                self.problems.append(("Errors", name, name, message))
            else:
                self.disabled_components.append(name)
        if not isinstance(store := await connect_to_object_store(call, "/api/v1/pods"), str):
            for pod in filter(is_pod_running, iterate_cilium_pods(store, "cilium")):
                self._collect_agent_status(call.world, pod)
            pods = [pod for pod in store.iterate("Pod") if not pod["spec"].get("hostNetwork")]
            self.pod_count = sum(
                pod["status"].get("phase") in ("Running", "Pending") for pod in pods
            )
            self.managed_pod_count = sum(map(is_on_pod_network, pods))
        charts = (
            release.chart for release in call.world.operations.releases if release.name == "cilium"
        )
        self.chart_version = next(charts, "").removeprefix("cilium-")
        return self

    def _count_component_pods(self, name: str, status: KubeObject, pods: list[KubeObject]) -> None:
        """Count a Cilium component's pods, and record problems for unready or pending ones."""
        kind, ready = _COMPONENT_KINDS[name], sum(map(is_pod_ready, pods))
        desired = status["desiredNumberScheduled" if kind == "DaemonSet" else "replicas"]
        self.pod_states[name] = {
            "Type": kind,
            "Desired": desired,
            "Ready": ready,
            "Available": ready,
        }
        self.pod_states[name]["Unavailable"] = max(0, desired - ready)
        if desired > ready:
            text = f"{desired - ready} pods of {kind} {name} are not ready"
            self.problems.append(("Errors", name, name, text))
        for pod in pods:
            phase = pod["status"].get("phase", "Pending")
            self.phase_counts[name][phase] += 1
            self.image_counts[name].update(
                container["image"] for container in pod["spec"]["containers"]
            )
            if phase == "Pending":
                self.problems.append(("Warnings", name, pod["metadata"]["name"], "pod is pending"))
            elif phase == "Failed":
                reason = " - ".join(pod["status"].get(key, "") for key in ("reason", "message"))
                text = f"pod has failed: {reason}"
                self.problems.append(("Errors", name, pod["metadata"]["name"], text))

    def _collect_agent_status(self, world: World, pod: KubeObject) -> None:
        """Record a subset of what `cilium-dbg status` reports in this agent pod."""
        name, host = pod["metadata"]["name"], find_pod_host(world, pod)
        if host is None or not host.is_kubelet_reporting or not is_pod_ready(pod):
            crashing = "CrashLoopBackOff" in json.dumps(pod["status"].get("containerStatuses"))
            state = "is in CrashLoopBackOff, exited with code 1" if crashing else "is not running"
            text = (
                f"unable to retrieve cilium status: container cilium-agent {state}: "
                f"try 'kubectl -n kube-system logs -c cilium-agent {name}'"
            )
            self.problems.append(("Errors", "cilium", name, text))
            self.agent_statuses[name] = self.endpoints[name] = None
            return
        self.endpoints[name] = [{"id": 1, "status": {"state": "ready"}}]
        agent_status = self.agent_statuses[name] = {
            "cilium": {
                "state": "Ok",
                "msg": f"{world.layout.cilium_version} (v{world.layout.cilium_version}-5c4bd2f1)",
            },
            "cluster": {"ciliumHealth": {"state": "Ok"}, "self": f"default/{host.name}"},
            "controllers": [],
            "hubble": {"state": "Ok"},
            "ipam": {"status": "IPv4: 5/254 allocated from 10.42.0.0/24, "},
            "kubernetes": {"state": "Ok", "msg": "1.36 (v1.36.3+rke2r1) [linux/amd64]"},
            "kvstore": {"state": "Disabled"},
            "nodeMonitor": {"cpus": 4, "npages": 64, "pagesize": 4096},
        }
        if host.name not in world.cilium.agent_problems:
            return
        part, state, text = world.cilium.agent_problems[host.name]
        if part == "controller":
            failing = {"consecutive-failure-count": 7, "last-failure-msg": text}
            agent_status["controllers"] = [
                {"name": "sync-to-k8s-ciliumendpoint", "status": failing}
            ]
            level, source = (
                "Errors",
                "controller sync-to-k8s-ciliumendpoint is failing since 3m2s (7x)",
            )
        else:
            agent_status[part] = {"state": state, "msg": text}
            level, source = "Warnings" if state == "Warning" else "Errors", part.capitalize()
        self.problems.append((level, "cilium", name, f"{source}: {text}"))

    def build_json_report(self) -> KubeObject:
        """Return the JSON report, which leaves out what is empty."""
        listed = (
            name
            for name in _COMPONENT_KINDS
            if name in _DEPLOYMENTS or name in self.disabled_components
        )
        errors = {
            name: {name: _build_error_entry(disabled=name in self.disabled_components)}
            for name in listed
        }
        for level, name, pod, text in self.problems:
            errors.setdefault(name, {}).setdefault(pod, _build_error_entry())[level].append(text)
        document = {
            "image_count": self.image_counts,
            "phase_count": self.phase_counts,
            "pod_state": self.pod_states,
            "pods_count": {"all": self.pod_count, "by_cilium": self.managed_pod_count},
            "cilium_status": self.agent_statuses,
            "cilium_endpoints": self.endpoints,
            "errors": errors,
            "collection_errors": [_serialize_go_error(text) for text in self.collection_errors],
            "helm_chart_version": self.chart_version,
        }
        return {key: value for key, value in document.items() if value}

    def format_summary(self) -> Iterator[str]:
        """Yield the lines of the summary, which has colours and the logo even in a pipe."""
        problem_counts = Counter(row[:2] for row in self.problems)
        for logo, title, name in _LOGO_ROWS:
            problems = [
                f"{colour}{problem_counts[level, name]} {level.lower()}{_RESET}"
                for level, colour in (("Errors", _RED), ("Warnings", _YELLOW))
                if problem_counts[level, name]
            ]
            default_text = (
                f"{_CYAN}disabled{_RESET}"
                if name in self.disabled_components
                else f"{_GREEN}OK{_RESET}"
            )
            yield f"{logo}{_RESET}    {title:<18} {', '.join(problems) or default_text}"
        yield ""
        for name, counts in self.pod_states.items():
            cells = [f"Desired: {counts['Desired']}"] if counts["Desired"] else []
            for word in filter(counts.get, ("Ready", "Available", "Unavailable")):
                cells += [f"{word}: {_GREEN}{counts[word]}/{counts['Desired']}{_RESET}"]
            yield f"{counts['Type']:<22} {name:<24} {', '.join(cells)}"
        yield f"{'Cluster Pods:':<22} {self.managed_pod_count}/{self.pod_count} managed by Cilium"
        yield f"{'Helm chart version:':<22} {self.chart_version}"
        for level in ("Errors", "Warnings"):
            rows = (row[1:] for row in self.problems if row[0] == level)
            for number, (name, pod, text) in enumerate(rows):
                yield f"{'' if number else level + ':':<22} {name:<16} {pod:<24} {text}"


async def _run_port_forward(call: Invocation, arguments: Sequence[str]) -> int:
    """Simulate `cilium hubble port-forward [--port-forward PORT]` until it is cancelled.

    Port 0 selects any free port.
    """
    options = parse_go_flags("cilium", arguments, value_options="--port-forward")
    flows = call.world.flows
    error = flows.port_forward_error or await _get_port_forward_error(call)
    requested_port = int(options.get("--port-forward") or 4245)
    if not error and requested_port in flows.forwarded_ports:
        error = f"unable to listen on any of the requested ports: [{{{requested_port} 4245}}]"
    if error:
        return call.fail(f"\nError: Unable to port forward: failed to port forward: {error}")
    port = requested_port or max(flows.forwarded_ports, default=_FIRST_FREE_PORT) + 1
    flows.forwarded_ports.add(port)
    try:
        call.print_lines(
            f"\N{INFORMATION SOURCE}\ufe0f  Hubble Relay is available at 127.0.0.1:{port}"
        )
        call.streams.flush()
        await asyncio.get_running_loop().create_future()
    finally:
        flows.forwarded_ports.discard(port)
    return 0


async def _get_port_forward_error(call: Invocation) -> str:
    """Return the reason why hubble-relay cannot be forwarded to, or an empty string."""
    store = await connect_to_object_store(
        call, f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/services/hubble-relay"
    )
    if isinstance(store, str):
        return f'failed to get service "hubble-relay": {store}'
    if not (service := store.peek("Service", SYSTEM_NAMESPACE, "hubble-relay")):
        return 'failed to get service "hubble-relay": services "hubble-relay" not found'
    pods = store.select("Pod", SYSTEM_NAMESPACE, service["spec"]["selector"])
    no_pods = 'failed to get service "hubble-relay": no pods found for service: hubble-relay'
    return "" if any(map(is_pod_running, pods)) else no_pods
