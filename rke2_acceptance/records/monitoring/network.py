"""The result of the network test. These classes define its JSON output and its schema."""

import msgspec

from rke2_acceptance.records.applylog.network import Matrix, get_matrix
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring.result import Result


class NetworkResult(Result):
    """The result of the network test. `matrix` is null if the run ended before it had one."""

    matrix: Matrix | None = None


def add_matrix(result: Result, records: list[GateRecord], _log: LogState) -> NetworkResult:
    """Return the result with the matrix of the network test's record."""
    return NetworkResult(
        **msgspec.structs.asdict(result), matrix=get_matrix(records[0]) if records else None
    )
