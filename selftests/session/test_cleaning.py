"""Which lines of the log speak of a gate's CLEANUP STOPs on this cluster."""

from datetime import UTC, datetime

import pytest

from rke2_acceptance.applylog.record import EMPTY, Kind, Line
from rke2_acceptance.session.changes.exposed_credentials import events
from rke2_acceptance.subjects.secrets.cleanup_stop import TITLE

AT = datetime(2026, 11, 30, 12, 0, tzinfo=UTC)


def line(kind=Kind.LATCH, **changes):
    fields = {"gate": "G.4", "step": TITLE, "state": "set", "identity": "here"} | changes
    return Line.after(EMPTY, at=AT, run="r", kind=kind, fields=fields)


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
        (line(Kind.STEP), "here", False),
    ],
)
def test_which_lines_count(seen, identity, counts):
    assert bool(list(events([seen], "G.4", identity))) is counts
