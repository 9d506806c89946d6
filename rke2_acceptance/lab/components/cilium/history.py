"""The connectivity tests that examine the whole life of Cilium's pods, as in cilium-cli v0.19."""

import json
import re

from rke2_acceptance.lab.api.objects import KubeObject, format_micro_timestamp
from rke2_acceptance.lab.cluster import pod_status
from rke2_acceptance.lab.components.cilium.cilium import iterate_cilium_pods
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import Invocation, UsageError

_COMPONENTS = ("cilium", "cilium-envoy", "cilium-operator", "hubble-relay", "hubble-ui")
_DROP_METRIC = "cilium_drop_count_total"
_BAD_LINE = re.compile(r"level=(?:error|warn)|\[(?:error|critical)\]|panic:")
_MESSAGE_FIELD = re.compile(r'\bmsg="[^"]*"')


def apply_faults_during_test(world: World) -> None:
    """Make the first agent restart, log an error or drop a packet, if a fault asks for that."""
    faults = world.connectivity
    agents = world.objects.select("Pod", "kube-system", {"k8s-app": "cilium"})
    for agent in sorted(agents, key=lambda pod: pod["spec"].get("nodeName", ""))[:1]:
        now = world.now()
        if faults.restarts_agent:
            pod_status.mark_container_restarted(agent, "cilium-agent", now)
            world.objects.put(agent)
        if "check-log-errors" in faults.failing_tests:
            line = f'time={format_micro_timestamp(now)} level=error msg="Regeneration failed"'
            world.containers.get_or_create(world, agent, "cilium-agent").append_log_line(line, now)
        if "no-unexpected-packet-drops" in faults.failing_tests:
            world.flows.unexpected_drops[agent["spec"]["nodeName"]] += 1


def check_drop_counters(world: World) -> dict[str, list[str]]:
    """Return the failure messages of `no-unexpected-packet-drops` for each node."""
    nodes = (
        pod["spec"].get("nodeName", "") for pod in iterate_cilium_pods(world.objects, "cilium")
    )
    return {
        f"default/{node}": [
            f"Found unexpected packet drops:\n{json.dumps(metric, indent=2)}"
            for metric in _list_drop_metrics(world, node)
        ]
        for node in nodes
    }


def check_logs_and_restarts(world: World) -> dict[str, list[str]]:
    """Return the failure messages of `check-log-errors` for each container."""
    messages = {}
    for component in _COMPONENTS:
        for pod in iterate_cilium_pods(world.objects, component):
            for status in pod_status.get_container_statuses(pod):
                label = f"default/kube-system/{pod['metadata']['name']} ({status['name']})"
                messages[label] = _check_container(world, pod, status, label)
                if pod["status"].get("reason") == "Evicted":
                    # A log that cannot be read ends the whole test.
                    return messages
    return messages


def _check_container(world: World, pod: KubeObject, status: KubeObject, label: str) -> list[str]:
    """Return the failure messages about one container's log and restart count."""
    name = status["name"]
    if pod["status"].get("reason") == "Evicted":
        reason = f'container "{name}" in pod "{pod["metadata"]["name"]}" is terminated'
        return [f"Error reading Cilium logs: {reason}"]
    log = world.containers.get_or_create(world, pod, name).log.decode(errors="replace")
    lines_by_message: dict[str, list[str]] = {}
    for line in filter(_BAD_LINE.search, log.splitlines()):
        match = _MESSAGE_FIELD.search(line)
        lines_by_message.setdefault(match[0] if match else line, []).append(line)
    messages = []
    if quotes := [
        f"\n{lines[-1]} ({len(lines)} occurrences)" for lines in lines_by_message.values()
    ]:
        messages.append(
            f"Found {len(quotes)} logs in {label} matching list of errors that must be "
            f"investigated:{''.join(quotes)}"
        )
    restarts = status["restartCount"]
    is_tolerated = name == "cilium-operator" or (name == "hubble-relay" and restarts == 1)
    if restarts and not is_tolerated:
        messages.append(f"Non-zero ({restarts}) restart count of {label} must be investigated")
    return messages


def _list_drop_metrics(world: World, node: str) -> list[KubeObject]:
    """Return the drop counters of the node's agent. A counter appears with its first packet."""
    count = world.flows.unexpected_drops[node]
    labels = {"direction": "EGRESS", "reason": "FIB lookup failed"}
    return [{"labels": labels, "name": _DROP_METRIC, "value": count}] if count else []


async def run_cilium_dbg(call: Invocation, _pod: KubeObject) -> int:
    """Simulate `cilium-dbg metrics list` for the drop counters."""
    if call.arguments != ("metrics", "list", "-p", _DROP_METRIC, "-o", "json"):
        raise UsageError("cilium-dbg: the lab supports only the list of drop counters")
    call.print_lines(json.dumps(_list_drop_metrics(call.world, call.host.name), indent=2))
    return 0
