"""Keeps the commands, output and compared values of users' tests for `-vv`. No file gets them."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain
from typing import Final

import pytest

from rke2_acceptance.records.applylog.describe import format_evidence_lines
from rke2_acceptance.records.applylog.evidence import MAX_FILE_BYTES, build_evidence
from rke2_acceptance.session.checks import subprocesses
from rke2_acceptance.session.output.sanitize import sanitize_output, sanitize_output_line
lazy from rke2_acceptance.cluster.queries.requests import Result

_DETAILS: Final = pytest.StashKey[dict[str, list[str]]]()


def remember_details(
    config: pytest.Config, key: str, errors: Iterable[BaseException], results: Iterable[Result]
) -> None:
    """Under `-vv`, keep the details of a finished test, in place of those of an earlier round."""
    if config.option.verbose > 1:
        lines = [*_list_messages(errors), *_list_requests(results)]
        config.stash.setdefault(_DETAILS, {})[key] = lines


def format_details(config: pytest.Config) -> Iterator[str]:
    """Yield what was kept. It is indented, so that none of it can pass for a verdict."""
    for key, lines in config.stash.get(_DETAILS, {}).items():
        if lines:
            yield ""
            yield sanitize_output_line(f"details of {key}, which are not stored")
            yield from (f"  | {line}" for line in lines)


def _list_messages(errors: Iterable[BaseException]) -> Iterator[str]:
    """Yield the whole messages of a test's own errors."""
    # The failures of subtests are the cause of their test's error.
    groups = (getattr(error.__cause__, "exceptions", [error]) for error in errors)
    for error in chain.from_iterable(groups):
        # The suite's own errors are on the card, and a subprocess's may have its arguments.
        is_own = type(error).__module__ == "builtins" or isinstance(error, pytest.fail.Exception)
        if is_own and not subprocesses.find_processes(error):
            message = sanitize_output(subprocesses.hide_in_message(str(error), error))
            # pytest's diff and its objects repeat secrets in forms that redaction may not know.
            yield from (
                line for line in message.splitlines() if line and not line.startswith(("  ", " +"))
            )


def _list_requests(results: Iterable[Result]) -> Iterator[str]:
    """Yield the requests that a test has written, each with its output."""
    whole = [
        replace(result, request=replace(result.request, is_private=False))  # type: ignore[arg-type]
        for result in results
        if result.request.is_private
    ]
    for entry in build_evidence(whole, MAX_FILE_BYTES):
        yield from format_evidence_lines(entry)
