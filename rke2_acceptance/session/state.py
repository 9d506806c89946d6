"""The keys under which the session stores its state in pytest's config."""

import sys
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.model.declarations import Declarations
lazy from rke2_acceptance.session.interrupts import SignalHandler
lazy from rke2_acceptance.session.rolls.request import RollRequest
lazy from rke2_acceptance.session.run import Run

CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
ERROR_HAS_COMMAND: pytest.StashKey[bool] = pytest.StashKey()
"""Set if the usage error repeats the accepted options, in a command that must run as printed."""
CLIENT: pytest.StashKey[RemoteClient] = pytest.StashKey()
"""The client that discovered the cluster or read the roll. The run reuses its connections."""
INVENTORY_SOURCE: pytest.StashKey[str] = pytest.StashKey()
SELECTED_ITEMS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
SIGNAL_HANDLER: pytest.StashKey[SignalHandler] = pytest.StashKey()
RUN: pytest.StashKey[Run] = pytest.StashKey()
COMMAND_FAILED: pytest.StashKey[bool] = pytest.StashKey()
REPORT_ERRORS: pytest.StashKey[list[str]] = pytest.StashKey()
SUITE_ACTIVE: pytest.StashKey[bool] = pytest.StashKey()
ROLL_REQUEST: pytest.StashKey[RollRequest] = pytest.StashKey()
ROLL_MODULES: pytest.StashKey[dict[str, pytest.Module]] = pytest.StashKey()
"""The collected files that declare the gates of a roll, by their names without the suffix."""
ROLL_CONTEXT: pytest.StashKey[RollContext] = pytest.StashKey()
"""The context of a gate of a roll, in the stash of its item."""
NEXT_NODE: pytest.StashKey[Node | None] = pytest.StashKey()
"""The node that `next` is about to release, for the custom checks of a roll."""
EARLY_NOTES: pytest.StashKey[list[str]] = pytest.StashKey()
"""The notes that wait for the run to start."""


def add_early_note(config: pytest.Config, text: str) -> None:
    """Add a note to the run, even before it exists. Without a run, it is printed at the end."""
    if RUN in config.stash:
        config.stash[RUN].add_note(text)
        return
    if EARLY_NOTES not in config.stash:
        waiting = config.stash[EARLY_NOTES] = []
        config.add_cleanup(lambda: _print_notes(waiting))
    if text not in config.stash[EARLY_NOTES]:
        config.stash[EARLY_NOTES].append(text)


def _print_notes(notes: list[str]) -> None:
    """Print the notes that no run has taken."""
    for note in notes:
        print(f"note: {sanitize(note, 1000)}", file=sys.stderr)


def require_current_run(config: pytest.Config) -> Run:
    """Return the current run, or raise `InconclusiveError` if no test was found to need one."""
    if RUN not in config.stash:
        hint = Fix("take the fixture as an argument of the test")
        raise InconclusiveError(Finding("this run is not connected to a cluster", hint=hint))
    return config.stash[RUN]


COLLECTED_ITEMS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
"""All collected tests, including those that are not selected."""
DECLARATIONS: pytest.StashKey[Declarations] = pytest.StashKey()
"""The user's phases, gates and claims. Only a run of gates reads them from their files."""
ADDED_DIRECTORIES: pytest.StashKey[list[Path]] = pytest.StashKey()
"""The inventory's directories of gates. It is set only if the whole runbook is collected."""
LEFT_OUT_GATES: pytest.StashKey[list[str]] = pytest.StashKey()
"""The IDs of the selected gates that do not apply to the cluster."""
