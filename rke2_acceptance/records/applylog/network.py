"""The matrix of the network test, as the log and the JSON output store it."""

from typing import Final, Literal

import msgspec

from rke2_acceptance.records.applylog.record import GateRecord

MATRIX: Final = "matrix"
"""The key in the test's `facts` that holds the matrix."""
SUSPECTED: Final = "suspected: "
"""The start of a finding's detail that states a likely cause, as opposed to an observation."""

CellStatus = Literal["passed", "lossy", "failed", "unknown"]


class Cell(msgspec.Struct, frozen=True):
    """The probes from one node to a node, or to `services`, `api` or `dns`.

    `problems` has an entry such as `udp over IPv4: timed out` for each probe that did not pass.
    """

    source: str
    target: str
    status: CellStatus
    problems: list[str] = []


class Matrix(msgspec.Struct, frozen=True):
    """What the network test tried between which nodes.

    `untested` has the reason for each node without a working test pod. If `sampled` is true, only
    some pairs of nodes were tested. `paths` go to nodes, and `services` to Services and DNS.
    """

    nodes: list[str]
    families: list[int]
    sampled: bool
    untested: dict[str, str]
    paths: list[Cell]
    services: list[Cell]


def get_matrix(record: GateRecord) -> Matrix | None:
    """Return the matrix of a record, or None if it has none in a form that this release knows."""
    try:
        return msgspec.convert(record.facts.get(MATRIX), Matrix)
    except msgspec.ValidationError:
        return None
