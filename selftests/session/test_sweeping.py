"""What the log says that runs left behind: only a dead run's objects are removed."""

from datetime import UTC, datetime, timedelta

import pytest

from rke2_acceptance.applylog.record import EMPTY_HEAD, LineKind, LogLine
from rke2_acceptance.components.ceph.csi.volumes import CLAIM_STEP
from rke2_acceptance.components.secrets.cleanup_stop import CLEANUP_STOP_STEP
from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.inventory.ownership import MANAGED_BY_LABEL, RUN_LABEL_KEY
from rke2_acceptance.queries.kube.namespaces import Namespace
from rke2_acceptance.sandbox.removal import ADOPT_STEP_TITLE
from rke2_acceptance.session.changes.exposed_credentials import list_cleanup_stop_events
from rke2_acceptance.session.changes.temporary_objects import describe_removed_objects
from rke2_acceptance.session.leftovers.objects import (
    SECRET_STEPS,
    classify_namespaces,
    find_dead_run_volume_claims,
    find_unremoved_objects,
)

AT = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)


def log(*lines):
    head, found = EMPTY_HEAD, []
    for run, kind, fields in lines:
        found.append(LogLine.from_previous(head, at=AT, run=run, kind=kind, fields=fields))
        head = found[-1].head
    return found


def started(*runs):
    return [(run, LineKind.RUN_START, {"operator": "ada@desk"}) for run in runs]


def adopting(run, state="sending", before=()):
    about = {"prefix": "cilium-test-", "before": list(before), "within": 1800.0}
    return (
        run,
        LineKind.STEP,
        {"gate": "D2.connectivity", "step": ADOPT_STEP_TITLE, "state": state, **about},
    )


def ours(name, run):
    return Namespace(name, f"uid of {name}", (MANAGED_BY_LABEL, Label(RUN_LABEL_KEY, run)), AT)


def plain(name, minutes=1):
    created = None if minutes is None else AT + timedelta(minutes=minutes)
    return Namespace(name, f"uid of {name}", (), created)


@pytest.mark.parametrize(
    ("lines", "there", "dead", "living", "others"),
    [
        (started("a"), [ours("x", "a")], ["x"], [], []),
        ([*started("a"), ("a", LineKind.RUN_END, {})], [ours("x", "a")], ["x"], [], []),
        (started("b"), [ours("x", "b")], [], ["x"], []),
        (started("a"), [ours("x", "elsewhere")], [], [], ["x"]),
        # Exactly that run's, not one whose name begins alike; not our own either.
        (started("a"), [ours("x", "a2"), ours("y", "A"), ours("z", "me")], [], [], ["x", "y"]),
        (started("a"), [ours("x", "")], [], [], ["x"]),
        # Labelled for another tool, or for no run at all.
        (started("a"), [Namespace("x", "u", (Label(RUN_LABEL_KEY, "a"),))], [], [], []),
        (started("a"), [plain("rke2-acceptance-dns-a"), plain("default")], [], [], []),
        ([], [plain("cilium-test-1")], [], [], []),
        # A tool that a dead run let make namespaces.
        ([adopting("a")], [plain("cilium-test-1"), plain("cilium-x")], ["cilium-test-1"], [], []),
        ([adopting("b")], [plain("cilium-test-1")], [], [], []),
        ([adopting("a"), adopting("a", "done")], [plain("cilium-test-1")], [], [], []),
        ([adopting("a", before=("uid of cilium-test-1",))], [plain("cilium-test-1")], [], [], []),
        # Made before it began, long after it can have ended, or nobody knows when.
        ([adopting("a")], [plain("cilium-test-1", -1)], [], [], []),
        ([adopting("a")], [plain("cilium-test-1", 31)], [], [], []),
        ([adopting("a")], [plain("cilium-test-1", None)], [], [], []),
        # Told apart by their labels where they have some.
        ([adopting("a")], [ours("cilium-test-1", "a")], ["cilium-test-1"], [], []),
        ([adopting("a"), *started("b")], [ours("cilium-test-1", "b")], [], ["cilium-test-1"], []),
    ],
)
def test_whose_they_are(lines, there, dead, living, others):
    found, notes = classify_namespaces(
        log(*lines, *started("me")), there, "me", lambda run: run == "b", 2.0
    )
    assert [each.name for each in found] == dead
    assert [name for name in notes if "is still running" in notes[name][0]] == living
    assert [name for name in notes if "not in this log" in notes[name][0]] == others
    assert all(each.uid == f"uid of {each.name}" for each in found)


def claiming(run, state="sending", space="space-a"):
    about = {"gate": "F2.bound", "step": CLAIM_STEP, "state": state, "space": space}
    return (run, LineKind.STEP, about)


@pytest.mark.parametrize(
    ("lines", "spaces"),
    [
        ([], []),
        ([claiming("a")], ["space-a"]),
        ([claiming("a"), claiming("a", "done")], []),
        ([claiming("a"), claiming("a", "failed")], ["space-a"]),
        # A later run has seen them gone, or has looked and seen some.
        ([claiming("a"), claiming("c", "done")], []),
        ([claiming("a"), claiming("c", "failed")], ["space-a"]),
        ([claiming("a"), claiming("c", space="space-c")], ["space-a", "space-c"]),
        ([claiming("b")], []),
        ([claiming("me")], []),
        ([("a", LineKind.STEP, {"gate": "F2.bound", "step": CLAIM_STEP, "state": "sending"})], []),
        ([("a", LineKind.STEP, {"gate": None, "step": "make Pod x", "space": "space-a"})], []),
    ],
)
def test_where_volumes_may_be_left(lines, spaces):
    found = find_dead_run_volume_claims(log(*lines), "me", lambda run: run == "b")
    assert list(found) == spaces
    assert set(found.values()) <= {"a", "c"}


def step(run, verb, state, name="x", kind=LineKind.STEP):
    return (run, kind, {"gate": "0.8", "step": f"{verb} Secret default/{name}", "state": state})


SENT = step("a", "make", "sending")


@pytest.mark.parametrize(
    ("lines", "left"),
    [
        ([], {}),
        # What was announced may have been made.
        ([SENT], {"x": "a"}),
        *(([SENT, step("a", "make", state)], {"x": "a"}) for state in ("done", "failed")),
        *(([SENT, step("a", "remove", state)], {"x": "a"}) for state in ("sending", "failed")),
        *(([SENT, step(run, "remove", "done")], {}) for run in ("a", "b")),
        ([SENT, step("b", "remove", "done", "y")], {"x": "a"}),
        ([step("me", "make", "sending")], {}),
        ([step("a", "make", "sending", kind=LineKind.LATCH)], {}),
    ],
)
def test_which_secrets_may_be_left(lines, left):
    assert {
        name: it.run for name, it in find_unremoved_objects(log(*lines), "me", SECRET_STEPS).items()
    } == left


FIELDS = "step", "state", "of"
SPACE = ("make Namespace x", "sending")
POD = ("make Pod web", "done")
GONE = ("remove Namespace x", "done", "me")


@pytest.mark.parametrize(
    ("steps", "text"),
    [
        ([], ""),
        ([SPACE, POD], ""),
        ([SPACE, POD, ("remove Namespace x", "sending", "me")], ""),
        ([SPACE, POD, GONE], "Namespace x was removed, including Pod web"),
        ([SPACE, POD, ("remove Pod web", "done"), GONE], "Namespace x was removed"),
        ([SPACE, POD, GONE, GONE], "Namespace x was removed, including Pod web"),
        # What another run had left is told elsewhere.
        ([("remove Namespace y", "done", "dead"), SPACE], ""),
        # Of two gates, the one that was interrupted.
        ([SPACE, POD, GONE, ("make Namespace y", "done")], ""),
        (
            [("make Secret default/s", "sending"), ("remove Secret default/s", "done", "me")],
            "Secret default/s was removed",
        ),
        ([("make marker 1", "done"), ("remove marker 1", "done")], ""),
        ([("arm the undo", "done")], ""),
    ],
)
def test_what_an_interrupted_run_says_it_removed(steps, text):
    lines = log(*(("me", LineKind.STEP, dict(zip(FIELDS, each, strict=False))) for each in steps))
    assert (describe_removed_objects(lines, "me"), describe_removed_objects(lines, "another")) == (
        text,
        "",
    )


def line(kind=LineKind.LATCH, **changes):
    fields = {
        "gate": "G.4",
        "step": CLEANUP_STOP_STEP,
        "state": "set",
        "identity": "here",
    } | changes
    return LogLine.from_previous(EMPTY_HEAD, at=AT, run="r", kind=kind, fields=fields)


@pytest.mark.parametrize(
    ("seen", "identity", "counts"),
    [
        (line(), "here", True),
        (line(identity="elsewhere"), "here", False),
        # Rather one stop too many than one too few.
        (line(identity=None), "here", True),
        (line(), None, True),
        (line(gate="F2.enc-ii"), "here", False),
        (line(step="latch"), "here", False),
        (line(LineKind.STEP), "here", False),
    ],
)
def test_which_lines_tell_of_a_cleanup_stop(seen, identity, counts):
    assert bool(list(list_cleanup_stop_events([seen], "G.4", identity))) is counts
