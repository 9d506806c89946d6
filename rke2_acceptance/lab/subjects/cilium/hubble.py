"""hubble v0.13.6 on the bastion, and what the relay answers it: protojson with proto names."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import cycle

from rke2_acceptance.lab.api.objects import Object
from rke2_acceptance.lab.cluster.census import is_ready
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Link
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.cilium.cilium import HUBBLE_PORT, pods_of, runs
from rke2_acceptance.lab.subjects.cilium.flows import CAPACITY, Event
from rke2_acceptance.lab.subjects.cilium.networks import (
    endpoint_id,
    identity,
    on_pod_network,
    shown_labels,
)
from rke2_acceptance.lab.subjects.imitation import compact, go_flags
from rke2_acceptance.lab.tools.call import Call, Options, UsageError
from rke2_acceptance.lab.tools.clocks import duration

# Every agent sees the kubelet's probes all the time, for longer than any ring buffer remembers.
_PER_SECOND = 4
_UP_BEFORE = timedelta(hours=3)
_DROP_EVENT, _TRACE_EVENT, _POLICY_DENIED = 1, 4, 133


async def hubble(call: Call) -> int:
    """`hubble version`, `status [-o json]`, `observe -o jsonpb [--since T] [-n NS] …`."""
    valued = "--server -o|--output --since --last -n|--namespace --verdict"
    options = go_flags("hubble", call.arguments, "--all", valued)
    world, as_json = call.world, options.get("-o") in ("json", "jsonpb")
    if options.rest == ["version"]:
        version = world.operations.versions["hubble-cli"]
        call.say(f"hubble {version}@HEAD-3e5d4a1 compiled with go1.22.5 on linux/amd64")
        return 0
    if options.rest not in (["status"], ["observe"]):
        raise UsageError(f'unknown command "{" ".join(options.rest)}" for "hubble"')
    server = options.get("--server") or "localhost:4245"
    if why := _trouble(world, server.replace("localhost", "127.0.0.1")):
        return call.fail(f"failed to connect to '{server}': connection error: desc = \"{why}\"")
    if not as_json and ("-o" in options or options.rest == ["observe"]):
        raise UsageError("hubble: the lab prints JSON only, and the plain `status`")
    if options.rest == ["observe"]:
        _observe(call, options)
    else:
        _status(call, server, as_json=as_json)
    return 0


def _trouble(world: World, server: str) -> str:
    """Why there is no connection to the relay; empty if there is one."""
    if server not in (f"127.0.0.1:{port}" for port in world.flows.forwards):
        return f"transport: error while dialing: dial tcp {server}: connect: connection refused"
    return "" if _ready_on(world, "hubble-relay") else "error reading server preface: EOF"


def _ready_on(world: World, component: str) -> set[str]:
    pods = pods_of(world.objects, component)
    return {pod["spec"].get("nodeName") for pod in pods if runs(pod) and is_ready(pod)}


def _peers(world: World) -> tuple[list[str], list[str]]:
    """Return the nodes whose agent the relay can query, and the others' full names."""
    known = [item["metadata"]["name"] for item in world.objects.each("CiliumNode")]
    up = {name for name, host in world.hosts.items() if host.link is Link.UP}
    dropped = {name for name, port in world.cilium.dropped if port == HUBBLE_PORT}
    asked = (up & _ready_on(world, "cilium")) - world.flows.apart - dropped
    missing = [f"default/{name}" for name in known if name not in asked]
    return [name for name in known if name in asked], missing


def _status(call: Call, server: str, *, as_json: bool) -> None:
    flows, (asked, missing) = call.world.flows, _peers(call.world)
    uptime = (
        (flows.frozen or datetime.now(UTC)) - call.world.seed.born + _UP_BEFORE
    ).total_seconds()
    seen = int(uptime * _PER_SECOND * len(asked + missing)) + len(flows.recorded)
    most, rate = (CAPACITY + 1) * len(asked), float(_PER_SECOND * len(asked))
    held = min(seen, most)
    if as_json:
        # 64-bit numbers are strings, and zeros and empty lists are left out.
        long = {"num_flows": held, "max_flows": most, "seen_flows": seen, "uptime_ns": uptime * 1e9}
        answer: Object = {key: str(int(number)) for key, number in long.items() if number}
        answer |= {"num_connected_nodes": len(asked), "num_unavailable_nodes": len(missing)}
        answer |= {"unavailable_nodes": missing} if missing else {}
        answer |= {"version": f"hubble-relay v{layout.CILIUM}+gb9b8ea0"}
        answer |= {"flows_rate": rate} if rate else {}
        call.say(compact(answer))
        return
    call.say(f"Healthcheck (via {server}): Ok")
    call.say(f"Current/Max Flows: {held:,}/{most:,} ({100 * held / (most or 1):.2f}%)")
    call.say(f"Flows/s: {rate:.2f}\nConnected Nodes: {len(asked)}/{len(asked + missing)}")
    if missing:
        call.say("\n  - ".join([f"Unavailable Nodes: {len(missing)}", *missing]))


def _observe(call: Call, options: Options) -> None:
    world, now, (asked, missing) = call.world, datetime.now(UTC), _peers(call.world)
    since, space = options.get("--since"), options.get("-n")
    begin = world.seed.born - _UP_BEFORE
    if since:
        begin = max(begin, now - timedelta(seconds=duration("hubble", since)))
    last = int(options.get("--last") or (0 if since or "--all" in options else 20)) or CAPACITY
    end, found = world.flows.frozen or now, []
    ticks = min(int((end - begin).total_seconds() * _PER_SECOND), last)
    for node in () if world.flows.empty else asked:
        # Ingress policy is enforced where the destination is.
        own = [e for e in world.flows.recorded if e.at >= begin and _node(e.destination) == node]
        events = sorted([*_probes(world, node, end, ticks), *own], key=lambda event: event.at)
        events = [event for event in events if options.get("--verdict") in (None, event.verdict)]
        found += [event for event in events if space is None or _touches(event, space)][-last:]
    for event in sorted(found, key=lambda event: event.at):
        flow = _flow(world, event)
        call.say(compact({"flow": flow, "node_name": flow["node_name"], "time": flow["time"]}))
    if missing:
        state = {"node_status": {"state_change": "NODE_UNAVAILABLE", "node_names": missing}}
        call.complain(compact({**state, "time": _stamp(now)}))


def _probes(world: World, node: str, end: datetime, ticks: int) -> Iterator[Event]:
    pods = (pod for pod in world.objects.each("Pod") if _node(pod) == node and on_pod_network(pod))
    for tick, pod in zip(range(1, ticks + 1), cycle(pods)):
        yield Event(end - timedelta(seconds=tick / _PER_SECOND), None, pod, "FORWARDED", "", 8080)


def _node(pod: Object) -> str:
    return str(pod["spec"].get("nodeName", ""))


def _touches(event: Event, space: str) -> bool:
    return any(p and p["metadata"]["namespace"] == space for p in (event.source, event.destination))


def _end(world: World, pod: Object | None) -> Object:
    if pod is None:
        return {"identity": 1, "labels": ["reserved:host"]}
    space, labels = pod["metadata"]["namespace"], pod["metadata"].get("labels", {})
    return {
        "ID": endpoint_id(world.seed, pod),
        "identity": identity(world.seed, space, labels),
        "namespace": space,
        "labels": shown_labels(space, labels),
        "pod_name": pod["metadata"]["name"],
    }


def _flow(world: World, event: Event) -> Object:
    time, reason, node = _stamp(event.at), event.reason, _node(event.destination)
    ports = {"source_port": 32_768 + event.at.microsecond % 28_000, "destination_port": event.port}
    dropped = {"type": _DROP_EVENT, "sub_type": _POLICY_DENIED}
    return {
        "time": time,
        "uuid": world.seed.uuid("flow", time, node, event.destination["metadata"]["name"]),
        "verdict": event.verdict,
        **({"drop_reason": _POLICY_DENIED} if reason else {}),
        "l4": {"TCP": {**ports, "flags": {"SYN": True}}},
        "source": _end(world, event.source),
        "destination": _end(world, event.destination),
        "Type": "L3_L4",
        "node_name": f"default/{node}",
        "event_type": dropped if reason else {"type": _TRACE_EVENT},
        "traffic_direction": "INGRESS",
        **({"drop_reason_desc": reason} if reason else {"trace_observation_point": "TO_ENDPOINT"}),
        "Summary": "TCP Flags: SYN",
    }


def _stamp(at: datetime) -> str:
    return f"{at:%Y-%m-%dT%H:%M:%S.%f}137Z"
