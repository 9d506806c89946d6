"""The result of the network test. These classes define its JSON output and its schema."""

from typing import Any

import msgspec

from rke2_acceptance.records.applylog.network import Matrix, get_matrix
from rke2_acceptance.records.applylog.record import GateRecord
from rke2_acceptance.records.applylog.state.log_state import LogState
from rke2_acceptance.records.monitoring.result import Result, build_schema


class NetworkResult(Result):
    """The result of the network test. `matrix` is null if the run ended before it had one."""

    matrix: Matrix | None = None


def build_network_schema() -> dict[str, Any]:
    """Return the JSON Schema of the output."""
    return build_schema(NetworkResult)


def add_matrix(result: Result, records: list[GateRecord], _log: LogState) -> NetworkResult:
    """Return the result with the matrix of the network test's record."""
    return NetworkResult(
        **msgspec.structs.asdict(result), matrix=get_matrix(records[0]) if records else None
    )
