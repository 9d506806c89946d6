"""Secrets, namespaces and volumes of this log's dead runs go before the cluster is judged.

Only those: what a living run makes, and what runs made that this log does not know, stays. Nothing
here fails: what cannot be asked or removed is told in the run's notes.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.canonical_json import parse_timestamp
from rke2_acceptance.applylog.liveness import may_run_be_alive
from rke2_acceptance.applylog.record import LineKind, LogLine
from rke2_acceptance.components.ceph.csi.volumes import (
    CLAIM_STEP,
    Volumes,
    are_all_retained,
    filter_volumes_by_namespace,
    format_leftover_volumes,
)
from rke2_acceptance.components.secrets.probe_secret import (
    CREATE_SECRET_STEP_PREFIX,
    PROBE_SECRET_NAMESPACE,
    REMOVE_SECRET_STEP_PREFIX,
    ProbeSecret,
)
from rke2_acceptance.drills.notes import format_notes
from rke2_acceptance.gates.gate import Phase
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.kube.namespaces import Namespace, Namespaces
from rke2_acceptance.queries.polling import poll_until
from rke2_acceptance.queries.requests import KUBERNETES, Request
from rke2_acceptance.queries.results import excerpt
from rke2_acceptance.sandbox.removal import ADOPT_STEP_TITLE, NamespaceAdoption, NamespaceToRemove
from rke2_acceptance.sandbox.sandbox import Sandbox

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.session.run import Run

SECRET_STEPS: Final = CREATE_SECRET_STEP_PREFIX, REMOVE_SECRET_STEP_PREFIX
NAMESPACE_STEPS: Final = "make Namespace ", "remove Namespace "
VOLUME_STEPS: Final = CLAIM_STEP, CLAIM_STEP
TOOL_NAMESPACE_STEPS: Final = ADOPT_STEP_TITLE, ADOPT_STEP_TITLE
"""Each kind of thing by its steps: the one that is `sending` first, the one that is `done` last."""


def find_unremoved_objects(
    lines: Iterable[LogLine], current_run_id: str, step_titles: tuple[str, str]
) -> dict[str, LogLine]:
    """What other runs may have made and nobody saw gone: its name, and the line announcing it."""
    found: dict[str, LogLine] = {}
    for line in (each for each in lines if each.kind is LineKind.STEP):
        state = line.fields.get("state")
        if (
            state == "sending"
            and line.run != current_run_id
            and (name := _get_object_name(line, step_titles[0]))
        ):
            found[name] = line
        elif state == "done":
            found.pop(_get_object_name(line, step_titles[1]), None)
    return found


def _get_object_name(line: LogLine, title: str) -> str:
    """What a step of that title is about; empty for another step."""
    match line.fields:
        case {"step": step, "space": str(space)} if step == title == CLAIM_STEP:
            return space
        case {"step": step, "prefix": str(prefix)} if step == title == ADOPT_STEP_TITLE and prefix:
            return f"{prefix}* of {line.run}"
        case {"step": str(step)} if step.startswith(title) and title not in {
            CLAIM_STEP,
            ADOPT_STEP_TITLE,
        }:
            return step.removeprefix(title)
    return ""


def may_be_running(run: Run, other_run_id: str) -> bool:
    """Whether another run of the log is alive, for all that can be told."""
    return may_run_be_alive(run.ledger.folder, other_run_id)


def _create_cleanup_sandbox(run: Run) -> Sandbox:
    """A trial of no gate: it looks and removes as the dead run's own would have."""
    wait = partial(poll_until, on_wait=run.live.show_wait)
    return Sandbox(
        run.cluster, run.client, run.ledger.run, "", run.client.clear_cache, run.log_step, wait
    )


def _remove_and_report(
    run: Run, description: str, remove: Callable[[], None], success_message: str
) -> None:
    try:
        remove()
    except InconclusiveError as undecided:
        run.notes += format_notes(f"a dead run {description}, and it is NOT removed", undecided)
    else:
        run.notes.append(f"a dead run {description}; it is {success_message}")
    finally:
        run.live.clear()


def remove_leftover_secrets(run: Run) -> None:
    """Remove the Secrets of gate 0.8. They may be there before phase E, so the log alone tells."""
    for name, line in find_unremoved_objects(
        run.ledger.read().lines, run.ledger.run, SECRET_STEPS
    ).items():
        told = f"Secret {PROBE_SECRET_NAMESPACE}/{name} (run {line.run})"
        if may_be_running(run, line.run):
            run.notes.append(f"{told} is of a run that may be alive, and is left alone")
            continue
        secret = ProbeSecret(run.cluster, run.client, run.ledger.run, run.log_step)
        _remove_and_report(
            run, f"may have left {told}", partial(secret.remove_for_run, name, line.run), "gone"
        )
        run.client.clear_cache()


def list_namespace_requests(phase: Phase, cluster: Cluster) -> Sequence[Request]:
    """What tells of namespaces; nothing before phase E, when there is no kubeconfig yet."""
    return (
        Namespaces.all_namespaces.first_requests(cluster)
        if phase.position >= Phase.E.position
        else ()
    )


def remove_leftover_namespaces(run: Run) -> bool:
    """Remove namespaces, and see their volumes gone; whether the cluster was changed."""
    lines, own, lives = run.ledger.read().lines, run.ledger.run, partial(may_be_running, run)
    claimed = find_dead_run_volume_claims(lines, own, lives)
    try:
        there = Namespaces(run.cluster, run.client).all_namespaces()
    except InconclusiveError as undecided:
        if claimed or find_unremoved_objects(lines, own, NAMESPACE_STEPS):
            run.notes += format_notes(
                "nobody knows whether earlier runs left namespaces", undecided
            )
        return False
    # The log is read again: a run that began meanwhile may have made one of them.
    dead, notes = classify_namespaces(
        run.ledger.read().lines, there, own, lives, run.cluster.limits.clock_skew
    )
    run.notes += [line for note in notes.values() for line in note.splitlines()]
    if dead:
        names = ", ".join(f"{each.name} (run {each.run})" for each in dead)
        remove = partial(_create_cleanup_sandbox(run).create_remover().remove, dead)
        _remove_and_report(run, f"had left {names}", remove, "removed, and gone")
    if claimed:
        # The driver may still be at it only if the claims have just been removed.
        _wait_for_volume_removal(run, claimed, run.cluster.limits.trial_removal if dead else 0.0)
    return bool(dead)


def classify_namespaces(
    lines: Sequence[LogLine],
    namespaces: Sequence[Namespace],
    current_run_id: str,
    is_running: Callable[[str], bool],
    max_skew: float,
) -> tuple[list[NamespaceToRemove], dict[str, str]]:
    """The namespaces of dead runs, and by name why those of other runs are left alone."""
    dead, notes, runs = {}, {}, {line.run for line in lines}
    for each in namespaces:
        name, of = each.name, each.run_id
        if of is None or of == current_run_id:
            continue
        if of not in runs:
            notes[name] = (
                f"namespace {excerpt(name)} is left alone: its run is not in this log\n"
                f"seen: run {excerpt(of)} made it, perhaps on another controller\n"
                f"look: if that run is dead: `kubectl delete namespace {name}`"
            )
        elif is_running(of):
            notes[name] = f"namespace {name} is of run {of}, which is running: it is left alone"
        else:
            dead[name] = NamespaceToRemove(name, of, each.uid)
    for line in find_unremoved_objects(lines, current_run_id, TOOL_NAMESPACE_STEPS).values():
        if (made := _find_tool_namespaces(line, namespaces, max_skew)) and not is_running(line.run):
            dead |= {each.name: each for each in made if each.name not in dead}
    return list(dead.values()), notes


def _find_tool_namespaces(
    line: LogLine, namespaces: Sequence[Namespace], max_skew: float
) -> list[NamespaceToRemove]:
    """Those without a label that came to be while it may have run, by a clock `max_skew` s off."""
    before, within = line.fields.get("before"), line.fields.get("within")
    if not isinstance(before, list):
        return []
    began, lasts = parse_timestamp(line.at), within if isinstance(within, int | float) else 0.0
    meanwhile = (
        each
        for each in namespaces
        if each.run_id is None and each.created
        if -max_skew - 1 <= (each.created - began).total_seconds() <= lasts + max_skew
    )
    return NamespaceAdoption(
        str(line.fields["prefix"]), frozenset(map(str, before))
    ).select_namespaces(meanwhile, line.run)


def find_dead_run_volume_claims(
    lines: Iterable[LogLine], current_run_id: str, is_running: Callable[[str], bool]
) -> dict[str, str]:
    """Namespace to dead run, where that claimed volumes which nobody has seen gone."""
    claimed = find_unremoved_objects(lines, current_run_id, VOLUME_STEPS)
    return {space: line.run for space, line in claimed.items() if not is_running(line.run)}


def _wait_for_volume_removal(run: Run, run_by_namespace: dict[str, str], timeout: float) -> None:
    names = " and ".join(run_by_namespace)
    try:
        left = _create_cleanup_sandbox(run).poll_last_result(
            lambda: filter_volumes_by_namespace(
                Volumes(run.cluster, run.client).all_volumes.refresh(), run_by_namespace
            ),
            are_all_retained,
            within=timeout,
            description=f"no volume of {names} is left",
        )
    except InconclusiveError as undecided:
        run.notes += format_notes(f"nobody knows whether volumes of {names} are left", undecided)
        return
    finally:
        run.live.clear()
    for space, of in run_by_namespace.items():
        its = filter_volumes_by_namespace(left, {space})
        run.log_step(
            CLAIM_STEP, state="failed" if its else "done", host=KUBERNETES, space=space, of=of
        )
        if its:
            run.notes += format_notes(f"dead run {of} left a volume", format_leftover_volumes(its))
