"""Removes the Secrets, namespaces and volumes that dead runs in this log left behind.

Objects of live runs, and of runs that are not in this log, are left alone. Nothing here raises:
whatever cannot be queried or removed is reported in the run's notes.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.kube.namespaces import Namespace, Namespaces
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.queries.requests import KUBERNETES, Request
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.csi.volumes import (
    CLAIM_STEP,
    Volumes,
    are_all_retained,
    filter_volumes_by_namespace,
    format_leftover_volumes,
)
from rke2_acceptance.components.secrets.at_rest import (
    CREATE_SECRET_STEP_PREFIX,
    PROBE_SECRET_NAMESPACE,
    REMOVE_SECRET_STEP_PREFIX,
    ProbeSecret,
)
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.drills.sandbox.removal import (
    ADOPT_STEP_TITLE,
    NamespaceAdoption,
    NamespaceToRemove,
)
from rke2_acceptance.drills.sandbox.sandbox import Sandbox
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.records.applylog.liveness import may_run_be_alive
from rke2_acceptance.records.applylog.record import LineKind, LogLine
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.procedures.model.gate import Step
lazy from rke2_acceptance.session.run_state import RunState

SECRET_STEPS: Final = CREATE_SECRET_STEP_PREFIX, REMOVE_SECRET_STEP_PREFIX
NAMESPACE_STEPS: Final = "make Namespace ", "remove Namespace "
VOLUME_STEPS: Final = CLAIM_STEP, CLAIM_STEP
TOOL_NAMESPACE_STEPS: Final = ADOPT_STEP_TITLE, ADOPT_STEP_TITLE
"""Each pair has the titles of the log steps that announce an object and confirm its removal."""


def find_unremoved_objects(
    lines: Iterable[LogLine], current_run_id: str, step_titles: tuple[str, str]
) -> dict[str, LogLine]:
    """Return the objects that other runs may have created and whose removal is not logged.

    The result maps each name to the log line that announced the object.
    """
    objects: dict[str, LogLine] = {}
    for line in (entry for entry in lines if entry.kind is LineKind.STEP):
        state = line.fields.get("state")
        if (
            state == "sending"
            and line.run != current_run_id
            and (name := _get_object_name(line, step_titles[0]))
        ):
            objects[name] = line
        elif state == "done":
            objects.pop(_get_object_name(line, step_titles[1]), None)
    return objects


def _get_object_name(line: LogLine, title: str) -> str:
    """Return the name of the object in a step with this title, or "" for any other step."""
    match line.fields:
        case {"step": step, "space": str(namespace)} if step == title == CLAIM_STEP:
            return namespace
        case {"step": step, "prefix": str(prefix)} if step == title == ADOPT_STEP_TITLE and prefix:
            return f"{prefix}* of {line.run}"
        case {"step": str(step)} if step.startswith(title) and title not in {
            CLAIM_STEP,
            ADOPT_STEP_TITLE,
        }:
            return step.removeprefix(title)
    return ""


def may_be_running(run: RunState, other_run_id: str) -> bool:
    """Return whether another run in this log may still be alive."""
    return may_run_be_alive(run.ledger.folder, other_run_id)


def _create_cleanup_sandbox(run: RunState) -> Sandbox:
    """Return a sandbox that belongs to no gate, for removing a dead run's objects."""
    wait = partial(poll_until, on_wait=run.live.show_wait)
    return Sandbox(
        run.cluster, run.client, run.ledger.run, "", run.client.clear_cache, run.log_step, wait
    )


def _remove_and_report(
    run: RunState, description: str, remove: Callable[[], None], success_message: str
) -> None:
    """Call `remove`, and add a note to the run that says whether it succeeded."""
    try:
        remove()
    except InconclusiveError as error:
        run.notes += format_notes(f"a dead run {description}, and it could NOT be removed", error)
    else:
        run.notes.append(f"a dead run {description}; it {success_message}")
    finally:
        run.live.clear()


def remove_leftover_secrets(run: RunState) -> None:
    """Remove the test Secrets that dead runs left behind.

    They can exist before there is a kubeconfig, so they are found through the log.
    """
    for name, line in find_unremoved_objects(
        run.ledger.read().lines, run.ledger.run, SECRET_STEPS
    ).items():
        description = f"Secret {PROBE_SECRET_NAMESPACE}/{name} (run {line.run})"
        if may_be_running(run, line.run):
            run.notes.append(
                f"{description} belongs to a run that may be alive, so it was not removed"
            )
            continue
        secret = ProbeSecret(run.cluster, run.client, run.ledger.run, run.log_step)
        _remove_and_report(
            run,
            f"may have left {description}",
            partial(secret.remove_for_run, name, line.run),
            "no longer exists",
        )
        run.client.clear_cache()


def list_namespace_requests(phase: Step, cluster: Cluster) -> Sequence[Request]:
    """Return the requests that list namespaces, or none while there is no kubeconfig."""
    return (
        Namespaces.all_namespaces.first_requests(cluster)
        if build_graph(cluster).rules.has_api_access(phase)
        else ()
    )


def remove_leftover_namespaces(run: RunState, *, accepts_empty: bool = False) -> bool:
    """Remove dead runs' namespaces, wait for their volumes, and return whether there were any.

    `accepts_empty` is as `Sandbox.accepts_empty_namespace`.
    """
    lines, run_id, is_running = (
        run.ledger.read().lines,
        run.ledger.run,
        partial(may_be_running, run),
    )
    claimed = find_dead_run_volume_claims(lines, run_id, is_running)
    try:
        namespaces = Namespaces(run.cluster, run.client).all_namespaces()
    except InconclusiveError as error:
        if claimed or find_unremoved_objects(lines, run_id, NAMESPACE_STEPS):
            run.notes += format_notes(
                "could not determine whether earlier runs left namespaces", error
            )
        return False
    # Read the log again, because a run that started meanwhile may have created one of them.
    dead, notes = classify_namespaces(
        run.ledger.read().lines, namespaces, run_id, is_running, run.cluster.limits.clock_skew
    )
    run.notes += [line for note in notes.values() for line in note]
    if dead:
        names = ", ".join(f"{namespace.name} (run {namespace.run})" for namespace in dead)
        sandbox = _create_cleanup_sandbox(run)
        sandbox.accepts_empty_namespace = accepts_empty
        remove = partial(sandbox.create_remover().remove, dead)
        _remove_and_report(run, f"left {names}", remove, "has been removed")
    if claimed:
        # The CSI driver can only be still deleting volumes if the claims were just removed.
        _wait_for_volume_removal(run, claimed, run.cluster.limits.trial_removal if dead else 0.0)
    return bool(dead)


def classify_namespaces(
    lines: Sequence[LogLine],
    namespaces: Sequence[Namespace],
    current_run_id: str,
    is_running: Callable[[str], bool],
    max_skew: float,
) -> tuple[list[NamespaceToRemove], dict[str, list[str]]]:
    """Return the namespaces of dead runs, and notes on other runs' namespaces by name."""
    dead, notes, runs = {}, {}, {line.run for line in lines}
    for namespace in namespaces:
        name, run_id = namespace.name, namespace.run_id
        if run_id is None or run_id == current_run_id:
            continue
        if run_id not in runs:
            notes[name] = format_notes(
                f"namespace {excerpt(name)} was not removed: its run is not in this log",
                f"run {excerpt(run_id)} created it, perhaps on another workstation",
                hint=Fix(f"if that run is dead: `kubectl delete namespace {name}`"),
            )
        elif is_running(run_id):
            notes[name] = [f"namespace {name} was not removed: its run {run_id} is still running"]
        else:
            dead[name] = NamespaceToRemove(name, run_id, namespace.uid)
    for line in find_unremoved_objects(lines, current_run_id, TOOL_NAMESPACE_STEPS).values():
        if (created := _find_tool_namespaces(line, namespaces, max_skew)) and not is_running(
            line.run
        ):
            dead |= {
                namespace.name: namespace for namespace in created if namespace.name not in dead
            }
    return list(dead.values()), notes


def _find_tool_namespaces(
    line: LogLine, namespaces: Sequence[Namespace], max_skew: float
) -> list[NamespaceToRemove]:
    """Return the unlabelled namespaces that a tool may have created during the logged step.

    The cluster's clock may be off by up to `max_skew` seconds.
    """
    before, within = line.fields.get("before"), line.fields.get("within")
    if not isinstance(before, list):
        return []
    started, duration = line.time, within if isinstance(within, int | float) else 0.0
    candidates = (
        namespace
        for namespace in namespaces
        if namespace.run_id is None and namespace.created
        if -max_skew - 1 <= (namespace.created - started).total_seconds() <= duration + max_skew
    )
    return NamespaceAdoption(
        str(line.fields["prefix"]), frozenset(map(str, before))
    ).select_namespaces(candidates, line.run)


def find_dead_run_volume_claims(
    lines: Iterable[LogLine], current_run_id: str, is_running: Callable[[str], bool]
) -> dict[str, str]:
    """Map each namespace with volumes whose removal is not logged to the dead run that made it."""
    claimed = find_unremoved_objects(lines, current_run_id, VOLUME_STEPS)
    return {namespace: line.run for namespace, line in claimed.items() if not is_running(line.run)}


def _wait_for_volume_removal(
    run: RunState, run_by_namespace: dict[str, str], timeout: float
) -> None:
    """Wait until the namespaces' volumes are gone, log the result, and note any that remain."""
    names = " and ".join(run_by_namespace)
    try:
        volumes = _create_cleanup_sandbox(run).poll_last_result(
            lambda: filter_volumes_by_namespace(
                Volumes(run.cluster, run.client).all_volumes.refresh(), run_by_namespace
            ),
            are_all_retained,
            within=timeout,
            description=f"the volumes of {names} are gone",
        )
    except InconclusiveError as error:
        run.notes += format_notes(f"could not determine whether volumes of {names} remain", error)
        return
    finally:
        run.live.clear()
    for namespace, run_id in run_by_namespace.items():
        remaining = filter_volumes_by_namespace(volumes, {namespace})
        run.log_step(
            CLAIM_STEP,
            state="failed" if remaining else "done",
            host=KUBERNETES,
            space=namespace,
            of=run_id,
        )
        if remaining:
            run.notes += format_notes(
                f"dead run {run_id} left a volume", format_leftover_volumes(remaining)
            )
