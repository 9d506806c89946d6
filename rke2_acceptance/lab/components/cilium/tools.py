"""The programs that inspect Cilium besides its CLI: hubble v0.13.6 and Helm."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import cycle

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.cluster.pod_index import is_pod_ready
from rke2_acceptance.lab.components.cilium.cilium import (
    HUBBLE_PORT,
    format_cilium_labels,
    get_endpoint_id,
    get_security_identity,
    is_on_pod_network,
    is_pod_running,
    iterate_cilium_pods,
)
from rke2_acceptance.lab.components.cilium.traffic import FLOW_BUFFER_CAPACITY, FlowEvent
from rke2_acceptance.lab.kubectl.kubeconfig import connect_to_object_store
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.tools.call import (
    Invocation,
    ParsedOptions,
    UsageError,
    format_compact_json,
    parse_go_flags,
)
from rke2_acceptance.lab.tools.clocks import parse_time_interval

# Every agent continuously sees the kubelet's probes, and has for longer than its ring buffer
# covers.
_FLOWS_PER_SECOND = 4
_INITIAL_UPTIME = timedelta(hours=3)
_DROP_EVENT, _TRACE_EVENT, _POLICY_DENIED = 1, 4, 133

_LIST_COLUMNS = ("name", "namespace", "revision", "updated", "status", "chart", "app_version")
_RELEASE_STATES = ("deployed", "failed", "pending", "superseded", "uninstalled", "uninstalling")
_VALUE_OPTIONS = "-n|--namespace -o|--output"


async def hubble(call: Invocation) -> int:
    """Simulate `hubble version`, `hubble status` and `hubble observe -o jsonpb`."""
    value_options = "--server -o|--output --since --last -n|--namespace --verdict"
    options = parse_go_flags("hubble", call.arguments, "--all", value_options)
    world, as_json = call.world, options.get("-o") in ("json", "jsonpb")
    if options.positional == ["version"]:
        version = world.operations.versions["hubble-cli"]
        call.print_lines(f"hubble {version}@HEAD-3e5d4a1 compiled with go1.22.5 on linux/amd64")
        return 0
    if options.positional not in (["status"], ["observe"]):
        raise UsageError(f'unknown command "{" ".join(options.positional)}" for "hubble"')
    server = options.get("--server") or "localhost:4245"
    if error := _get_connection_error(world, server.replace("localhost", "127.0.0.1")):
        return call.fail(f"failed to connect to '{server}': connection error: desc = \"{error}\"")
    if not as_json and ("-o" in options or options.positional == ["observe"]):
        raise UsageError("hubble: the lab supports only JSON output, except for `status`")
    if options.positional == ["observe"]:
        _print_flows(call, options)
    else:
        _print_status(call, server, as_json=as_json)
    return 0


def _get_connection_error(world: World, server: str) -> str:
    """Return the error from connecting to the relay, or an empty string on success."""
    if server not in (f"127.0.0.1:{port}" for port in world.flows.forwarded_ports):
        return f"transport: error while dialing: dial tcp {server}: connect: connection refused"
    return (
        ""
        if _find_nodes_with_ready_pod(world, "hubble-relay")
        else "error reading server preface: EOF"
    )


def _find_nodes_with_ready_pod(world: World, component: str) -> set[str]:
    """Return the names of the nodes that run a ready pod of the Cilium component."""
    pods = iterate_cilium_pods(world.objects, component)
    return {
        pod["spec"].get("nodeName") for pod in pods if is_pod_running(pod) and is_pod_ready(pod)
    }


def _split_peers_by_availability(world: World) -> tuple[list[str], list[str]]:
    """Return the nodes whose agent the relay can query, and the others.

    The name of a node has its cluster's name before it, unless that is `default` as it is here.
    """
    node_names = [item["metadata"]["name"] for item in world.objects.iterate("CiliumNode")]
    up = {name for name, host in world.hosts.items() if host.link is LinkState.UP}
    dropped = {name for name, port in world.cilium.dropped_ports if port == HUBBLE_PORT}
    connected = (
        (up & _find_nodes_with_ready_pod(world, "cilium")) - world.flows.unavailable_nodes - dropped
    )
    missing = [name for name in node_names if name not in connected]
    return [name for name in node_names if name in connected], missing


def _print_status(call: Invocation, server: str, *, as_json: bool) -> None:
    """Print the output of `hubble status` as text or JSON."""
    flows, (connected, missing) = call.world.flows, _split_peers_by_availability(call.world)
    uptime = (
        (flows.frozen_since or datetime.now(UTC)) - call.world.seed.created_at + _INITIAL_UPTIME
    ).total_seconds()
    seen_flows = int(uptime * _FLOWS_PER_SECOND * len(connected + missing)) + len(flows.events)
    max_flows, rate = (
        FLOW_BUFFER_CAPACITY * len(connected),
        float(_FLOWS_PER_SECOND * len(connected)),
    )
    buffered_flows = min(seen_flows, max_flows)
    if as_json:
        # 64-bit numbers are strings, and zeros and empty lists are left out.
        counters = {
            "num_flows": buffered_flows,
            "max_flows": max_flows,
            "seen_flows": seen_flows,
            "uptime_ns": uptime * 1e9,
        }
        status: KubeObject = {key: str(int(number)) for key, number in counters.items() if number}
        status |= {"num_connected_nodes": len(connected), "num_unavailable_nodes": len(missing)}
        status |= {"unavailable_nodes": missing} if missing else {}
        status |= {"version": f"hubble-relay v{call.world.layout.cilium_version}+gb9b8ea0"}
        status |= {"flows_rate": rate} if rate else {}
        call.print_lines(format_compact_json(status))
        return
    call.print_lines(f"Healthcheck (via {server}): Ok")
    call.print_lines(
        f"Current/Max Flows: {buffered_flows:,}/{max_flows:,} "
        f"({100 * buffered_flows / (max_flows or 1):.2f}%)"
    )
    call.print_lines(
        f"Flows/s: {rate:.2f}\nConnected Nodes: {len(connected)}/{len(connected + missing)}"
    )
    if missing:
        call.print_lines("\n  - ".join([f"Unavailable Nodes: {len(missing)}", *missing]))


def _print_flows(call: Invocation, options: ParsedOptions) -> None:
    """Print the network flows that match the options of `hubble observe`."""
    world, now, (connected, missing) = (
        call.world,
        datetime.now(UTC),
        _split_peers_by_availability(call.world),
    )
    since, namespace = options.get("--since"), options.get("-n")
    begin = world.seed.created_at - _INITIAL_UPTIME
    if since:
        begin = max(begin, now - timedelta(seconds=parse_time_interval("hubble", since)))
    last = (
        int(options.get("--last") or (0 if since or "--all" in options else 20))
        or FLOW_BUFFER_CAPACITY
    )
    end, matching = world.flows.frozen_since or now, []
    ticks = min(int((end - begin).total_seconds() * _FLOWS_PER_SECOND), FLOW_BUFFER_CAPACITY)
    ticks = ticks if since else min(ticks, last)
    for node in () if world.flows.empty else connected:
        # Ingress policy is enforced where the destination is.
        recorded = [
            event
            for event in world.flows.events
            if event.timestamp >= begin and _get_node_name(event.destination) == node
        ]
        events = sorted(
            [*_generate_probe_events(world, node, end, ticks), *recorded],
            key=lambda event: event.timestamp,
        )
        events = [event for event in events if options.get("--verdict") in (None, event.verdict)]
        events = [
            event for event in events if namespace is None or _involves_namespace(event, namespace)
        ]
        # With `--since`, an agent reads forwards from that time until it has enough flows.
        matching += events[:last] if since else events[-last:]
    for event in sorted(matching, key=lambda event: event.timestamp):
        flow = _build_flow(world, event)
        call.print_lines(
            format_compact_json(
                {"flow": flow, "node_name": flow["node_name"], "time": flow["time"]}
            )
        )
    if missing:
        state = {"node_status": {"state_change": "NODE_UNAVAILABLE", "node_names": missing}}
        call.print_error(format_compact_json({**state, "time": _format_timestamp(now)}))


def _generate_probe_events(
    world: World, node: str, end: datetime, count: int
) -> Iterator[FlowEvent]:
    """Yield `count` flows of kubelet probes on the node, going back in time from `end`."""
    pods = (
        pod
        for pod in world.objects.iterate("Pod")
        if _get_node_name(pod) == node and is_on_pod_network(pod)
    )
    for tick, pod in zip(range(1, count + 1), cycle(pods)):
        yield FlowEvent(
            end - timedelta(seconds=tick / _FLOWS_PER_SECOND), None, pod, "FORWARDED", "", 8080
        )


def _get_node_name(pod: KubeObject) -> str:
    """Return the name of the pod's node, or an empty string if it is not scheduled."""
    return str(pod["spec"].get("nodeName", ""))


def _involves_namespace(event: FlowEvent, namespace: str) -> bool:
    """Return whether the flow's source or destination pod is in the namespace."""
    return any(
        pod and pod["metadata"]["namespace"] == namespace
        for pod in (event.source, event.destination)
    )


def _build_flow_endpoint(world: World, pod: KubeObject | None) -> KubeObject:
    """Build a Hubble flow's source or destination for a pod, or for the host if None."""
    if pod is None:
        return {"identity": 1, "labels": ["reserved:host"]}
    namespace, labels = pod["metadata"]["namespace"], pod["metadata"].get("labels", {})
    return {
        "ID": get_endpoint_id(world.seed, pod),
        "identity": get_security_identity(world.seed, namespace, labels),
        "namespace": namespace,
        "labels": format_cilium_labels(namespace, labels),
        "pod_name": pod["metadata"]["name"],
    }


def _build_flow(world: World, event: FlowEvent) -> KubeObject:
    """Build the JSON object that Hubble prints for one network flow."""
    time, reason, node = (
        _format_timestamp(event.timestamp),
        event.reason,
        _get_node_name(event.destination),
    )
    ports = {
        "source_port": 32_768 + event.timestamp.microsecond % 28_000,
        "destination_port": event.port,
    }
    dropped = {"type": _DROP_EVENT, "sub_type": _POLICY_DENIED}
    return {
        "time": time,
        "uuid": world.seed.derive_uuid("flow", time, node, event.destination["metadata"]["name"]),
        "verdict": event.verdict,
        **({"drop_reason": _POLICY_DENIED} if reason else {}),
        "l4": {"TCP": {**ports, "flags": {"SYN": True}}},
        "source": _build_flow_endpoint(world, event.source),
        "destination": _build_flow_endpoint(world, event.destination),
        "Type": "L3_L4",
        "node_name": node,
        "event_type": dropped if reason else {"type": _TRACE_EVENT},
        "traffic_direction": "INGRESS",
        **({"drop_reason_desc": reason} if reason else {"trace_observation_point": "TO_ENDPOINT"}),
        "Summary": "TCP Flags: SYN",
    }


def _format_timestamp(timestamp: datetime) -> str:
    """Format a UTC time with nanosecond digits, as Hubble does."""
    return f"{timestamp:%Y-%m-%dT%H:%M:%S.%f}137Z"


async def helm(call: Invocation) -> int:
    """Simulate `helm version --short` and `helm list [-A] [STATES] [-n NAMESPACE] [-o json]`."""
    version = call.world.operations.versions["helm"]
    if call.arguments == ("version", "--short"):
        call.print_lines(f"{version}+g3d8990f")
        return 0
    flags = ["-A|--all-namespaces", *(f"--{state}" for state in _RELEASE_STATES)]
    is_helm_4 = version.startswith("v4.")
    if not is_helm_4:
        flags.append("-a|--all")
    options = parse_go_flags("helm", call.arguments, " ".join(flags), _VALUE_OPTIONS)
    default_states = _RELEASE_STATES if is_helm_4 else ("deployed", "failed")
    states = [state for state in _RELEASE_STATES if f"--{state}" in options] or default_states
    if options.positional != ["list"] or options.get("-o") not in (None, "json"):
        raise UsageError(f'Error: unknown command "{" ".join(options.positional)}" for "helm"')
    if isinstance(error := await connect_to_object_store(call, "/version"), str):
        return call.fail(f"Error: Kubernetes cluster unreachable: {error}")
    updated = f"{call.world.seed.created_at:%Y-%m-%d %H:%M:%S}.123456789 +0000 UTC"
    rows = sorted(
        (
            release.name,
            release.namespace,
            "1",
            updated,
            release.status,
            release.chart,
            release.app_version,
        )
        for release in call.world.operations.releases
        if "-A" in options or release.namespace == (options.get("-n") or "default")
        if "-a" in options or release.status.partition("-")[0] in states
    )
    if "-o" in options:
        call.print_lines(
            format_compact_json([dict(zip(_LIST_COLUMNS, row, strict=True)) for row in rows])
        )
    else:
        call.print_lines(
            "\n".join(["\t".join(_LIST_COLUMNS).upper().replace("_", " "), *map("\t".join, rows)])
        )
    return 0
