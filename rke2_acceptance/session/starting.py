"""How a run starts: the log is opened and says who starts what against which cluster."""

from __future__ import annotations

import getpass
import os
import platform
import shlex
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.inventory.installation import COMMAND, INSTALLED, PACKAGE, PROGRAM
from rke2_acceptance.session import target
from rke2_acceptance.session.arguments.wording import gate_ids
from rke2_acceptance.session.changes.drills import Drilling, seconds_of
from rke2_acceptance.session.leftovers import other_runs
from rke2_acceptance.session.marks import claim_of, key_of, node_of
from rke2_acceptance.session.order import adopting, attesting
from rke2_acceptance.session.run import Run
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.session.commands.dry_run import Section
    from rke2_acceptance.session.interrupts import Interruptions


def of_session(config: pytest.Config, gates: list[pytest.Item], signals: Interruptions) -> Run:
    """Start the run that the command line describes, or refuse it before any contact."""
    option, cluster = config.option, config.stash[CLUSTER]
    chosen = [(gate, node_of(item), key_of(item)) for item in gates if (gate := claim_of(item))]
    drills = (gate.id for gate, _, _ in chosen if gate.authorized)
    scope = frozenset(gate_ids(option.scope, "--scope") or drills)
    texts = attesting.parsed(option.attest)
    try:
        run = Run(cluster, target.ledger(config), chosen, operator_name(option.operator))
        attesting.refuse_drills(texts, scope if option.authorize else (), run.ledger.read())
        _record_start(run, Path(option.htmlpath).name if option.htmlpath else None)
    except (LedgerError, pytest.UsageError) as error:
        target.drop_report(config)
        raise pytest.UsageError(str(error)) from None

    def plan() -> Iterator[Section]:
        from rke2_acceptance.session.commands.dry_run import sections

        return sections(cluster, gates)

    run.stated = {gate: attesting.made(gate, text, run.operator) for gate, text in texts.items()}
    run.recorder.is_unchanged = bool(option.rke2_scheduled)
    run.adoption = config.stash.get(adopting.ADOPTION, {})
    window = seconds_of(option.window) if option.window else cluster.limits.authorization_window
    run.drilling = Drilling(
        run, signals, name=option.authorize, scope=scope, window=window, plan=plan
    )
    return run


def _record_start(run: Run, report: str | None) -> None:
    run.command = shlex.join([COMMAND.gates, *sys.argv[1:]])
    run.notes += run.ledger.notes
    run.notes += other_runs.describe_local_runs(run)
    run.life.begin()
    run.ledger.append(
        Kind.RUN_START,
        cluster=run.cluster.name,
        mode=run.mode,
        inventory=run.cluster.sha256,
        commit=suite_commit(),
        operator=run.operator,
        command=run.command,
        gates=[key for _, _, key in run.selected],
        nodes=run.nodes,
        report=report,
    )


def operator_name(given: str | None) -> str:
    """The operator as given, else `$USER@host`."""
    if given:
        return given
    try:
        user = os.environ.get("USER") or getpass.getuser()
    except (KeyError, OSError):
        user = f"uid{os.getuid()}"
    return f"{user}@{platform.node() or 'unknown-host'}"


def suite_commit() -> str:
    """The suite's own commit, `-dirty` when the checkout has changes; `unknown` outside git."""
    if INSTALLED:
        # Whatever repository the environment lies in is somebody else's.
        return f"{PROGRAM} {version(PROGRAM)}"
    git = ["git", "-C", str(PACKAGE), "describe", "--always", "--dirty", "--abbrev=12"]
    try:
        return subprocess.check_output(git, stderr=subprocess.DEVNULL, text=True, timeout=5).strip()
    except (OSError, subprocess.SubprocessError):
        return "unknown"
