"""Chooses the actions that only a rollback needs. These functions are pure.

Like the rules of `decision.py`, each yields None for a step that is done or not needed.

A rollback stages image archives instead of pulling images, because containerd may be down after a
failed upgrade.
"""

import math
from collections.abc import Iterable, Iterator
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Hint
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.operations.restore.actions import (
    Action,
    Decision,
    NodeCommand,
    build_action,
    build_stop,
)
from rke2_acceptance.operations.restore.conditions import format_acceptance_hint
lazy from rke2_acceptance.operations.restore.attempt import Attempt
lazy from rke2_acceptance.operations.restore.state import NodeState, Observation

_PARALLEL_DRAINS: Final = 16
"""Each drain is a kubectl process on a server, whose memory limits their number."""
_MAX_NAMES: Final = 5


def list_staging(attempt: Attempt, observation: Observation) -> Iterator[Decision | None]:
    """Yield the action that puts the old version and its images on the guarded nodes."""
    states = list(filter(can_stage, observation.list_marked(attempt.id, "blocked")))
    yield build_stop(
        Finding(
            "was off when `restore before` chose the files of --artifacts for each node",
            where=state.name,
            hint=Fix("run `restore before` again without declaring it off, which continues here"),
        )
        for state in states
        if attempt.artifact_directory and state.name not in attempt.artifact_files
        if needs_release(attempt, state) or needs_images(attempt, state)
    )
    commands = tuple(command for state in states for command in _list_steps(attempt, state))
    note = (
        "This stops nothing. If a node cannot get the files, run `restore before` again with "
        f"--artifacts=DIR. If only images are missing, {format_acceptance_hint('unstaged')}."
    )
    yield Action(f"Stage RKE2 {attempt.version}", commands, note) if commands else None


def can_stage(state: NodeState) -> bool:
    """Return whether the node's script has the steps of staging, and they are not too late."""
    return not (state.has_old_script or state.markers & {"reset", "started"})


def needs_release(attempt: Attempt, state: NodeState) -> bool:
    """Return whether the old binary or the old packages have yet to be staged on the node."""
    is_present = state.version == attempt.version or "staged-release" in state.markers
    return not (is_present or attempt.installer_file)


def needs_images(attempt: Attempt, state: NodeState) -> bool:
    """Return whether the old images have yet to be staged on the node.

    That includes a node with the old binary, which may have run the newer charts or runtime.
    """
    return "staged-images" not in state.markers and "unstaged" not in attempt.accepted


def _list_steps(attempt: Attempt, state: NodeState) -> Iterator[NodeCommand]:
    """Yield the steps of staging that the node has not finished."""
    if "kept-present" not in state.markers and state.version != attempt.version:
        arguments = ("with-installer",) if attempt.installer_file else ()
        yield NodeCommand(state.name, "keep-present", arguments)
    files = attempt.artifact_files.get(state.name, ())
    archives = [name for name in files if name.startswith("rke2-images")]
    if needs_release(attempt, state):
        yield from _send_files(attempt, state, (name for name in files if name not in archives))
        source = "received" if attempt.artifact_directory else "download"
        yield NodeCommand(state.name, "stage-release", (source,))
    if not needs_images(attempt, state):
        return
    if attempt.artifact_directory:
        checksums = [name for name in files if name.startswith("sha256sum")]
        yield from _send_files(attempt, state, [*checksums, *archives])
        names = (name.partition(".")[0] for name in archives)
        yield NodeCommand(state.name, "stage-images", ("received", *names))
    elif not (attempt.installer_file and "tried-images" in state.markers):
        step = "try-images" if attempt.installer_file else "stage-images"
        names = (f"rke2-images-{name}" for name in ("core", *attempt.image_sets))
        yield NodeCommand(state.name, step, ("download", *names))


def _send_files(attempt: Attempt, state: NodeState, names: Iterable[str]) -> Iterator[NodeCommand]:
    """Yield the steps that copy these artifacts from the workstation to the node."""
    for name in names:
        yield NodeCommand(state.name, "receive", (name,), f"{attempt.artifact_directory}/{name}")


def list_drains(attempt: Attempt, observation: Observation) -> Iterator[Decision | None]:
    """Yield the action that drains all nodes once, if the API works and nothing has stopped.

    An incomplete drain does not stop the rollback, because no disruption budget can recover while
    every node is cordoned.
    """
    markers = ("drained", "stopping", "stopped")
    is_past = any(observation.list_marked(attempt.id, marker) for marker in markers)
    if is_past or "undrained" in attempt.accepted:
        return
    # Without a kubelet, an evicted pod would never end.
    names = [state.name for state in observation.nodes.values() if not state.is_unit_stopped]
    if not names:
        return
    rounds = math.ceil(len(names) / _PARALLEL_DRAINS)
    seconds_per_node = max(1, attempt.drain_seconds // rounds)
    note = (
        f"The workloads' downtime begins here. Pods get up to {seconds_per_node} s to shut down, "
        "and lose their emptyDir volumes. Those that remain are killed by the next action. "
        'To skip the drain, add `--accept="undrained: REASON" --authorize=NAME`.'
    )
    servers = _list_api_servers(attempt, observation)
    # kubectl evicts nothing from a node that has a pod without a controller.
    arguments = (str(seconds_per_node), str(_PARALLEL_DRAINS), *names)
    yield build_action("Drain all nodes", servers[:1], "drain", *arguments, note=note)


def list_uncordons(attempt: Attempt, observation: Observation) -> Iterator[Decision | None]:
    """Yield the action that uncordons the nodes that the drain has cordoned."""
    markers = {marker for state in _list_involved(attempt, observation) for marker in state.markers}
    servers = _list_api_servers(attempt, observation)
    if "uncordoned" in markers:
        return
    if "draining" in markers and not servers:
        hint = Hint(f"repeat this when an API is ready, or {format_acceptance_hint('unrecovered')}")
        yield build_stop([Finding("the nodes are still cordoned, and no API is ready", hint=hint)])
    # A replaced attempt, or a server that is off now, may have drained without a visible marker.
    if servers and ("draining" in markers or attempt.replaces or attempt.off):
        note = (
            "If a webhook refuses this because its own pods cannot be scheduled, set its "
            "`failurePolicy` to `Ignore` until the nodes are uncordoned."
        )
        title = "Uncordon the nodes that the rollback has cordoned"
        command = NodeCommand(servers[0].name, "uncordon", attempt_id=servers[0].record.id)
        yield Action(title, (command,), note)


def _list_involved(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the nodes that have this attempt, or one that it replaces."""
    ids = {attempt.id, *attempt.replaces}
    return [state for state in observation.nodes.values() if state.record.id in ids]


def _list_api_servers(attempt: Attempt, observation: Observation) -> list[NodeState]:
    """Return the servers that can drain and uncordon, beginning with the one to restore on."""
    involved = _list_involved(attempt, observation)
    servers = [state for state in involved if state.is_api_ready and not state.has_old_script]
    # A server that was wiped may have founded a cluster of its own.
    servers = [state for state in servers if attempt.uid in {"", state.uid}]
    return sorted(servers, key=lambda state: state.name != attempt.server)


def list_installations(attempt: Attempt, states: list[NodeState]) -> Iterator[Decision | None]:
    """Yield the action that installs the old version and its images on these stopped nodes."""
    outdated = [state for state in states if state.version != attempt.version]
    notes = []
    if attempt.installer_file:
        notes.append(f"This runs {attempt.installer_file} on each node.")
    if unstaged := [state.name for state in outdated if "staged-images" not in state.markers]:
        notes.append(
            f"The old images are not staged on {format_first_names(unstaged, _MAX_NAMES)}. "
            "Make sure before the reset that a registry or `agent/images` has them."
        )
    placements = [
        NodeCommand(state.name, "place-images")
        for state in states
        if "images-waiting" in state.markers
    ]
    installations = [
        _build_installation(state, "install", attempt.installer_file) for state in outdated
    ]
    commands = (*placements, *installations)
    yield Action(f"Install RKE2 {attempt.version}", commands, " ".join(notes)) if commands else None


def list_reinstallations(
    attempt: Attempt, states: Iterable[NodeState]
) -> Iterator[Decision | None]:
    """Yield the action that puts back the version that each node had before the rollback."""
    commands = []
    findings = []
    for state in states:
        # A binary that did not run has left no version to go back to.
        if state.version_before in {"", state.version}:
            continue
        if not (state.has_old_script or "needs-installer" in state.markers):
            commands.append(_build_installation(state, "reinstall", installer_file=""))
        elif attempt.installer_file:
            commands.append(_build_installation(state, "reinstall", attempt.installer_file))
        else:
            observed = f"has no copy of RKE2 {state.version_before}, which it had before"
            hint = Fix("install that version by hand, or name a script with --installer=FILE")
            findings.append(Finding(observed, where=state.name, hint=hint))
    title = "Install the version that each node had before the rollback"
    yield Action(title, tuple(commands)) if commands else build_stop(findings)


def _build_installation(state: NodeState, step: str, installer_file: str) -> NodeCommand:
    """Return a step that runs the installer, or installs what is staged if there is none."""
    arguments = ("with-installer",) if installer_file else ()
    return NodeCommand(state.name, step, arguments, installer_file, state.record.id)
