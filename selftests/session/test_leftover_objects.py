"""Tests of finding leftovers in the log. Only the objects of dead runs are removed."""

from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.kube.namespaces import Namespace
from rke2_acceptance.cluster.queries.ownership import MANAGED_BY_LABEL, RUN_LABEL_KEY
from rke2_acceptance.components.ceph.csi.volumes import CLAIM_STEP
from rke2_acceptance.components.secrets.cleanup_stop import CLEANUP_STOP_STEP
from rke2_acceptance.drills.sandbox.removal import ADOPT_STEP_TITLE
from rke2_acceptance.records.applylog.record import EMPTY_HEAD, LineKind, LogLine
from rke2_acceptance.session.changes.exposed_credentials import list_cleanup_stop_events
from rke2_acceptance.session.changes.temporary_objects import describe_removed_objects
from rke2_acceptance.session.leftovers.objects import (
    SECRET_STEPS,
    classify_namespaces,
    find_dead_run_volume_claims,
    find_unremoved_objects,
)

AT = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)


def build_log(*lines):
    """Return chained log lines for these (run, kind, fields) tuples."""
    head, log_lines = EMPTY_HEAD, []
    for run, kind, fields in lines:
        log_lines.append(LogLine.from_previous(head, at=AT, run=run, kind=kind, fields=fields))
        head = log_lines[-1].head
    return log_lines


def started(*runs):
    return [(run, LineKind.RUN_START, {"operator": "ada@desk"}) for run in runs]


def adopt_step(run, state="sending", before=()):
    """Return the step in which a run takes ownership of the namespaces that a tool creates."""
    fields = {"prefix": "cilium-test-", "before": list(before), "within": 1800.0}
    return (
        run,
        LineKind.STEP,
        {"gate": "D2.connectivity", "step": ADOPT_STEP_TITLE, "state": state, **fields},
    )


def labelled(name, run):
    """Return a namespace that is labelled as belonging to this run."""
    return Namespace(name, f"uid of {name}", (MANAGED_BY_LABEL, Label(RUN_LABEL_KEY, run)), AT)


def unlabelled(name, minutes=1):
    """Return an unlabelled namespace that was created this many minutes after `AT`."""
    created = None if minutes is None else AT + timedelta(minutes=minutes)
    return Namespace(name, f"uid of {name}", (), created)


@pytest.mark.parametrize(
    ("lines", "namespaces", "dead", "running", "others"),
    [
        (started("a"), [labelled("x", "a")], ["x"], [], []),
        ([*started("a"), ("a", LineKind.RUN_END, {})], [labelled("x", "a")], ["x"], [], []),
        (started("b"), [labelled("x", "b")], [], ["x"], []),
        (started("a"), [labelled("x", "elsewhere")], [], [], ["x"]),
        # The run ID must match exactly, and the current run's namespaces are ignored.
        (
            started("a"),
            [labelled("x", "a2"), labelled("y", "A"), labelled("z", "me")],
            [],
            [],
            ["x", "y"],
        ),
        (started("a"), [labelled("x", "")], [], [], ["x"]),
        # Labelled for another tool, or for no run at all.
        (started("a"), [Namespace("x", "u", (Label(RUN_LABEL_KEY, "a"),))], [], [], []),
        (started("a"), [unlabelled("rke2-acceptance-dns-a"), unlabelled("default")], [], [], []),
        ([], [unlabelled("cilium-test-1")], [], [], []),
        # A dead run started a tool that creates its own namespaces.
        (
            [adopt_step("a")],
            [unlabelled("cilium-test-1"), unlabelled("cilium-x")],
            ["cilium-test-1"],
            [],
            [],
        ),
        ([adopt_step("b")], [unlabelled("cilium-test-1")], [], [], []),
        ([adopt_step("a"), adopt_step("a", "done")], [unlabelled("cilium-test-1")], [], [], []),
        (
            [adopt_step("a", before=("uid of cilium-test-1",))],
            [unlabelled("cilium-test-1")],
            [],
            [],
            [],
        ),
        # The namespace was created before the tool started, too late, or at an unknown time.
        ([adopt_step("a")], [unlabelled("cilium-test-1", -1)], [], [], []),
        ([adopt_step("a")], [unlabelled("cilium-test-1", 31)], [], [], []),
        ([adopt_step("a")], [unlabelled("cilium-test-1", None)], [], [], []),
        # Labels take precedence when the namespace has them.
        ([adopt_step("a")], [labelled("cilium-test-1", "a")], ["cilium-test-1"], [], []),
        (
            [adopt_step("a"), *started("b")],
            [labelled("cilium-test-1", "b")],
            [],
            ["cilium-test-1"],
            [],
        ),
    ],
)
def test_namespaces_are_classified_by_the_run_that_owns_them(
    lines, namespaces, dead, running, others
):
    removable, notes = classify_namespaces(
        build_log(*lines, *started("me")), namespaces, "me", lambda run: run == "b", 2.0
    )
    assert [namespace.name for namespace in removable] == dead
    assert [name for name in notes if "is still running" in notes[name][0]] == running
    assert [name for name in notes if "not in this log" in notes[name][0]] == others
    assert all(namespace.uid == f"uid of {namespace.name}" for namespace in removable)


def claim_step(run, state="sending", space="space-a"):
    """Return the step in which a run claims a volume in this namespace."""
    fields = {"gate": "F2.bound", "step": CLAIM_STEP, "state": state, "space": space}
    return (run, LineKind.STEP, fields)


@pytest.mark.parametrize(
    ("lines", "namespaces"),
    [
        ([], []),
        ([claim_step("a")], ["space-a"]),
        ([claim_step("a"), claim_step("a", "done")], []),
        ([claim_step("a"), claim_step("a", "failed")], ["space-a"]),
        # A later run confirmed that the volumes are gone, or found that some remain.
        ([claim_step("a"), claim_step("c", "done")], []),
        ([claim_step("a"), claim_step("c", "failed")], ["space-a"]),
        ([claim_step("a"), claim_step("c", space="space-c")], ["space-a", "space-c"]),
        ([claim_step("b")], []),
        ([claim_step("me")], []),
        ([("a", LineKind.STEP, {"gate": "F2.bound", "step": CLAIM_STEP, "state": "sending"})], []),
        ([("a", LineKind.STEP, {"gate": None, "step": "make Pod x", "space": "space-a"})], []),
    ],
)
def test_namespaces_with_unfinished_claims_of_dead_runs_are_found(lines, namespaces):
    claims = find_dead_run_volume_claims(build_log(*lines), "me", lambda run: run == "b")
    assert list(claims) == namespaces
    assert set(claims.values()) <= {"a", "c"}


def step(run, verb, state, name="x", kind=LineKind.STEP):
    return (run, kind, {"gate": "0.8", "step": f"{verb} Secret default/{name}", "state": state})


SENT = step("a", "make", "sending")


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([], {}),
        # A Secret may exist as soon as its creation was logged.
        ([SENT], {"x": "a"}),
        *(([SENT, step("a", "make", state)], {"x": "a"}) for state in ("done", "failed")),
        *(([SENT, step("a", "remove", state)], {"x": "a"}) for state in ("sending", "failed")),
        *(([SENT, step(run, "remove", "done")], {}) for run in ("a", "b")),
        ([SENT, step("b", "remove", "done", "y")], {"x": "a"}),
        ([step("me", "make", "sending")], {}),
        ([step("a", "make", "sending", kind=LineKind.LATCH)], {}),
    ],
)
def test_secrets_without_a_confirmed_removal_are_found(lines, expected):
    assert {
        name: entry.run
        for name, entry in find_unremoved_objects(build_log(*lines), "me", SECRET_STEPS).items()
    } == expected


FIELDS = "step", "state", "of"
NAMESPACE = ("make Namespace x", "sending")
POD = ("make Pod web", "done")
REMOVED = ("remove Namespace x", "done", "me")


@pytest.mark.parametrize(
    ("steps", "text"),
    [
        ([], ""),
        ([NAMESPACE, POD], ""),
        ([NAMESPACE, POD, ("remove Namespace x", "sending", "me")], ""),
        ([NAMESPACE, POD, REMOVED], "Namespace x was removed, including Pod web"),
        ([NAMESPACE, POD, ("remove Pod web", "done"), REMOVED], "Namespace x was removed"),
        ([NAMESPACE, POD, REMOVED, REMOVED], "Namespace x was removed, including Pod web"),
        # The leftovers of other runs are reported separately.
        ([("remove Namespace y", "done", "dead"), NAMESPACE], ""),
        # With two gates, only the interrupted one is described.
        ([NAMESPACE, POD, REMOVED, ("make Namespace y", "done")], ""),
        (
            [("make Secret default/s", "sending"), ("remove Secret default/s", "done", "me")],
            "Secret default/s was removed",
        ),
        ([("make marker 1", "done"), ("remove marker 1", "done")], ""),
        ([("arm the undo", "done")], ""),
    ],
)
def test_an_interrupted_run_describes_the_objects_it_removed(steps, text):
    lines = build_log(
        *(("me", LineKind.STEP, dict(zip(FIELDS, values, strict=False))) for values in steps)
    )
    assert (describe_removed_objects(lines, "me"), describe_removed_objects(lines, "another")) == (
        text,
        "",
    )


def cleanup_stop_line(kind=LineKind.LATCH, **changes):
    fields = {
        "gate": "G.4",
        "step": CLEANUP_STOP_STEP,
        "state": "set",
        "identity": "here",
    } | changes
    return LogLine.from_previous(EMPTY_HEAD, at=AT, run="r", kind=kind, fields=fields)


@pytest.mark.parametrize(
    ("log_line", "identity", "expected"),
    [
        (cleanup_stop_line(), "here", True),
        (cleanup_stop_line(identity="elsewhere"), "here", False),
        # If the cluster is unknown, the stop applies, which is the safe choice.
        (cleanup_stop_line(identity=None), "here", True),
        (cleanup_stop_line(), None, True),
        (cleanup_stop_line(gate="F2.enc-ii"), "here", False),
        (cleanup_stop_line(step="latch"), "here", False),
        (cleanup_stop_line(LineKind.STEP), "here", False),
    ],
)
def test_cleanup_stop_events_are_matched_by_gate_and_cluster(log_line, identity, expected):
    assert bool(list(list_cleanup_stop_events([log_line], "G.4", identity))) is expected
