"""Helpers for querying several hosts, so that one unusable result does not hide the others."""

from collections.abc import Callable

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding
from rke2_acceptance.cluster.queries.requests import SEE_EVIDENCE, only_reads
from rke2_acceptance.cluster.queries.results import (
    Unknown,
    format_exit_status,
    parse_stdout,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, Result


def parse_or_unknown[T](result: Result, parse: Callable[[str], T]) -> T | Unknown:
    """Parse the stdout of a command, or return `Unknown` if the command or the parser failed."""
    return value_or_unknown(lambda: parse_stdout(require_success(result), parse))


def list_unknown_reasons(*values: object) -> list[str]:
    """Return the reason of each value that is `Unknown`."""
    return [value.reason for value in values if isinstance(value, Unknown)]


def unexpected_result_error(result: CommandResult, observed: str) -> InconclusiveError:
    """Build the error for an ambiguous result, with its exit status and the command to retry."""
    host, exit_status = result.request.host, f"exited with {format_exit_status(result)}"
    rerun = Diagnose(f"on {host}: {result.request.command}")
    return InconclusiveError(
        Finding(
            observed,
            where=host,
            details=[exit_status],
            hint=rerun if only_reads(result.request) else SEE_EVIDENCE,
            may_be_effect=True,
        )
    )
