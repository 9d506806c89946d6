"""Decides which kubelets and containers may have stale caches, and restarts them. This is pure.

The reset turns etcd's revision back, so a watch from before it can stall without an error. The same
happens to every client of a server that was off and comes back with its old database. Each such
return begins a new round of restarts, and each node records the latest round that it has had.
The restored cluster marks the agents that follow such a server as NotReady, so a Service can refuse
connections for a moment when they come back.

Every return counts, because a server may have booted twice, so nothing on it proves that it has not
served since the reset. The round's number is kept with the operators' decisions, since the server
may be powered off again. Rounds are counted so that no clocks are compared.

A node waits for its own restarted pods with its kubelet's credentials. A wait in `next` would need
one action for each node.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.etcd.reclaim import format_crictl
from rke2_acceptance.operations.restore import conditions, scripts, settings
from rke2_acceptance.operations.restore.actions import Action, NodeCommand
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation

_RISK: Final = "stale-caches"
# The nodes are not all observed at the same moment.
_OBSERVATION_SKEW_SECONDS: Final = 10
_MAX_NAMES: Final = 5
_PLATFORM_CONTAINERS: Final = (
    "kube-proxy|calico|flannel|cilium-(agent|operator)|multus|coredns|node-cache|ingress-nginx"
    "|traefik|kube-vip|metrics-server|snapshot-controller"
)
AFTER_RETURN: Final = "since a server came back with its old database"


def record_returned_servers(attempt: Attempt, observation: Observation) -> bool:
    """Begin a new round if another old server may be serving. Return whether anything changed.

    The attempt has to remember this, because such a server may be powered off again.
    """
    if attempt.is_over or not (attempt.has_reset or observation.list_marked(attempt.id, "reset")):
        return False
    returned = set(observation.answering)
    for state in observation.list_unmarked(attempt.id, "started", "reset"):
        is_stopped = (
            state.record.id == attempt.id
            and "stopped" in state.markers
            and state.is_unit_stopped
            and not state.has_listeners
        )
        if state.is_server and not is_stopped:
            returned.add(state.name)
    # A server that has dropped out of sight may still be serving.
    returned.update(name for name in attempt.returned if name in observation.unreachable)
    is_new = bool(returned.difference(attempt.returned))
    if is_new or _has_unrecorded_return(attempt, observation):
        attempt.restart_round += 1
        # Whoever has accepted stale caches did not know of this return.
        attempt.accepted = {
            risk: reason for risk, reason in attempt.accepted.items() if risk.split()[0] != _RISK
        }
    elif returned == set(attempt.returned):
        return False
    attempt.returned = tuple(sorted(returned))
    return True


def _has_unrecorded_return(attempt: Attempt, observation: Observation) -> bool:
    """Return whether release 0.4.0 or 0.5.0 has stopped a server after it had started a node."""
    if attempt.restart_round:
        return False

    def list_ages(marker: str) -> list[int]:
        return [
            state.clock - state.marker_times[marker]
            for state in observation.list_marked(attempt.id, marker)
            if state.restart_round is None and marker in state.marker_times
            if state.is_server or marker == "started"
        ]

    first_start_age = max(list_ages("started"), default=0)
    return any(age + _OBSERVATION_SKEW_SECONDS < first_start_age for age in list_ages("stopped"))


def _list_started(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the started nodes for which nobody has accepted stale caches."""
    started = observation.list_marked(attempt.id, "started")
    return [state for state in started if not attempt.accepts(_RISK, state.name)]


def has_missed_round(attempt: Attempt, state: NodeState) -> bool:
    """Return whether the node has not been restarted since the latest return of a server."""
    return (state.restart_round or 0) < attempt.restart_round


def _is_round_due(attempt: Attempt, state: NodeState) -> bool:
    """Return whether the node has missed a round, and its script can repeat the restarts."""
    return state.restart_round is not None and has_missed_round(attempt, state)


def list_stale_agents(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the agents on which the restore has to restart RKE2 again."""
    return [
        state
        for state in _list_started(attempt, observation)
        if not state.is_server and _is_round_due(attempt, state)
    ]


def list_stale_platforms(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the started nodes on which the restore has to restart the platform's containers."""
    return [
        state
        for state in _list_started(attempt, observation)
        if not state.has_old_script
        if state.markers.isdisjoint({"no-containers", "refreshed"}) or _is_round_due(attempt, state)
    ]


def build_agent_restart(attempt: Attempt, agent: NodeState) -> NodeCommand:
    """Return the command that restarts RKE2 again on an agent."""
    target = settings.get_probe_target(agent.settings.server_url)
    return NodeCommand(agent.name, "restart-again", (str(attempt.restart_round), target))


def _list_parts(state: NodeState, prefix: str) -> set[str]:
    """Return the parts of the platform, such as `coredns`, that have this marker on the node."""
    matches = (re.fullmatch(f"{prefix}-([a-z][a-z-]*)", marker) for marker in state.markers)
    return {match[1] for match in matches if match}


def _find_unready_parts(attempt: Attempt, observation: Observation) -> dict[str, list[str]]:
    """Return the nodes on which each part was restarted, and has not been seen Ready since."""
    nodes_by_part: dict[str, list[str]] = {}
    for state in observation.list_marked(attempt.id, "started"):
        for part in sorted(_list_parts(state, "unready")):
            nodes_by_part.setdefault(part, []).append(state.name)
    return nodes_by_part


def build_platform_restart(
    attempt: Attempt, observation: Observation, *, is_retry: bool = False
) -> Action | None:
    """Return the action that restarts the platform's containers where RKE2 runs again.

    A part that is not Ready on one node is left out on all others. The remaining parts go on,
    because it may be waiting for one of them. Each node waits until its restarted pods are Ready,
    so only a part whose replicas are all on one node is briefly down.

    Args:
        attempt: The restore.
        observation: The present state of the nodes.
        is_retry: Whether to select the nodes that have such a part, instead of all others.
    """
    unready = set(_find_unready_parts(attempt, observation))
    commands = []
    for state in list_stale_platforms(attempt, observation):
        own_unready = _list_parts(state, "unready")
        if state.unit_state != "active" or bool(own_unready) != is_retry:
            continue
        postponed = _list_parts(state, "postponed")
        if _is_round_due(attempt, state):
            if not state.is_server:
                # Its containers reach the API through its RKE2, which has to be restarted first.
                continue
            round_number = str(attempt.restart_round)
            commands.append(NodeCommand(state.name, "expire-refresh", (round_number,)))
        elif postponed and postponed <= unready and not is_retry:
            continue
        commands.append(NodeCommand(state.name, "refresh", tuple(sorted(unready - own_unready))))
    if not commands:
        return None
    names = ", ".join(sorted(unready))
    if is_retry:
        title = "Wait again for the restarted pods that were not Ready"
        note = f"Until they are, these parts are restarted on no other node: {names}."
        return Action(title, tuple(commands), note, stops_at_failure=True)
    title = "Restart the containers of kube-proxy, the CNI, DNS, ingress and kube-vip"
    origin = "an old server that came back" if attempt.restart_round else "before the reset"
    note = (
        f"Their caches may be from {origin}. It goes node by node, waits up to three minutes on "
        "each until those pods are Ready, and ends no other pod."
    )
    if unready:
        note += f" It leaves out what is not Ready on another node: {names}."
    return Action(title, tuple(commands), note, stops_at_failure=True)


def check_nothing_postponed(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding for each part whose restart waits for a replica that is not Ready."""
    stale = list_stale_platforms(attempt, observation)
    for part, unready in _find_unready_parts(attempt, observation).items():
        waiting = [state.name for state in stale if part in _list_parts(state, "postponed")]
        if not waiting:
            continue
        script = scripts.get_script_path(attempt.id, unready[0])
        yield Finding(
            f"{part} has not been restarted on {format_first_names(waiting, _MAX_NAMES)}",
            details=[f"its restarted pod on {unready[0]} did not become Ready"],
            hint=Hint(
                f"once that pod is Ready, on {unready[0]}: sudo sh {script} refresh\n"
                f"or restart the other replicas yourself; "
                f"{conditions.format_acceptance_hint(_RISK)}"
            ),
        )


def check_restarted_by_hand(attempt: Attempt, observation: Observation) -> Iterator[Finding]:
    """Yield a finding for each node that has missed a round, and whose script cannot repeat it."""
    for state in _list_started(attempt, observation):
        if state.restart_round is None and has_missed_round(attempt, state):
            steps = [
                *(f"on {state.name}: {line}" for line in _list_manual_commands(attempt, state)),
                "wait until its pods are Ready before you go to another node",
                f'then add `--accept="{_RISK} {state.name}: REASON" --authorize=NAME` to `next`',
            ]
            yield Finding(
                f"may have had stale caches {AFTER_RETURN}",
                where=state.name,
                details=["an earlier release began this restore, and its script cannot repeat it"],
                hint=Fix("\n".join(steps)),
            )


def _list_manual_commands(attempt: Attempt, state: NodeState) -> Iterable[str]:
    """Yield the commands that restart an agent's RKE2, and any node's platform."""
    if not state.is_server:
        yield "sudo systemctl restart rke2-agent --no-block"
    if state.has_old_script:
        crictl = format_crictl(state.paths.data_dir)
        selector = (
            f"--label io.kubernetes.pod.namespace=kube-system --name '{_PLATFORM_CONTAINERS}'"
        )
        yield f"{crictl} ps -q {selector} | xargs -r {crictl} stop"
    else:
        script = scripts.get_script_path(attempt.id, state.name)
        directory = script.rpartition("/")[0]
        yield f"sudo rm -f {directory}/refreshed {directory}/stale-containers"
        yield f"sudo sh {script} refresh"
