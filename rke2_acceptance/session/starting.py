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

from rke2_acceptance.applylog.counting import history
from rke2_acceptance.applylog.errors import LedgerError
from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.inventory.installation import COMMAND, INSTALLED, PROGRAM
from rke2_acceptance.session import target
from rke2_acceptance.session.changes.drills import Drilling, seconds_of
from rke2_acceptance.session.marks import claim_of, key_of, node_of
from rke2_acceptance.session.order import adopting, attesting, recalling, selection
from rke2_acceptance.session.run import Run
from rke2_acceptance.session.state import CLUSTER

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from rke2_acceptance.applylog.ledger import Ledger
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.session.commands.dry_run import Section
    from rke2_acceptance.session.interrupts import Interruptions


def of_session(
    config: pytest.Config, gates: list[pytest.Item], interruptions: Interruptions
) -> Run:
    """Start the run that the command line describes.

    Raises:
        pytest.UsageError: the log cannot be gone on with; nothing was contacted.
    """
    chosen = [(gate, node_of(item), key_of(item)) for item in gates if (gate := claim_of(item))]
    named = selection.gate_ids(config.option.scope, "--scope")
    scope = frozenset(named or (gate.id for gate, _, _ in chosen if gate.authorized))
    try:
        run = start(
            cluster=config.stash[CLUSTER],
            ledger=target.ledger(config),
            selected=chosen,
            operator=operator_name(config.option.operator),
            report=Path(config.option.htmlpath).name if config.option.htmlpath else None,
            texts=attesting.parsed(config.option.attest),
            authorized=scope if config.option.authorize else (),
        )
    except (LedgerError, pytest.UsageError) as error:
        target.drop_report(config)
        raise pytest.UsageError(str(error)) from None

    run.adoption = config.stash.get(adopting.ADOPTION, {})

    def plan() -> Iterator[Section]:
        from rke2_acceptance.session.commands.dry_run import sections

        return sections(run.cluster, gates)

    run.drilling = Drilling(
        run,
        interruptions,
        name=config.option.authorize,
        scope=scope,
        window=seconds_of(config.option.window)
        if config.option.window
        else run.cluster.limits.authorization_window,
        plan=plan,
    )
    return run


def start(
    *,
    cluster: Cluster,
    ledger: Ledger,
    selected: list[tuple[Gate, Node | None, str]],
    operator: str,
    report: str | None,
    texts: Mapping[str, str],
    authorized: Collection[str],
) -> Run:
    """Record the start of a run.

    Args:
        cluster: which one is asked.
        ledger: its apply log.
        selected: the gates in order, each with its node and key.
        operator: who runs the suite.
        report: name of the run's report.
        texts: what the operator states, by gate.
        authorized: ids of the drills that the run may make.

    Raises:
        LedgerError: the log cannot be written or its chain is broken; nothing was contacted.
        pytest.UsageError: a statement that the log speaks against.
    """
    recalling.refuse(texts, authorized, ledger.read())
    run = Run(
        cluster=cluster,
        ledger=ledger,
        selected=selected,
        operator=operator,
        command=shlex.join([COMMAND.gates, *sys.argv[1:]]),
        report=report,
        stated=attesting.made(texts, operator),
        notes=[*ledger.notes, *_unfinished(ledger)],
    )
    run.life.begin()
    run.write(
        Kind.RUN_START,
        cluster=cluster.name,
        mode=run.mode,
        inventory=cluster.sha256,
        commit=suite_commit(),
        operator=operator,
        command=run.command,
        gates=[key for _, _, key in selected],
        nodes=run.nodes,
        report=report,
    )
    if run.broken_log:
        raise LedgerError(run.broken_log)
    return run


def _unfinished(ledger: Ledger) -> Iterator[str]:
    """What to say of earlier runs that began and did not end."""
    for earlier in history.unfinished(ledger.read().lines):
        assert earlier.start is not None
        who = earlier.start.fields.get("operator")
        yield (
            f"run {earlier.id} of {who} did not end: it was killed or is still running; its last "
            f"line is {earlier.lines[-1].seq}"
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
    try:
        found = subprocess.run(
            ["git", "describe", "--always", "--dirty", "--abbrev=12"],
            cwd=Path(__file__).parent,
            capture_output=True,
            text=True,
            timeout=5,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return "unknown"
    return found.stdout.strip() or "unknown"
