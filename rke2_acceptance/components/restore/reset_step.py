"""The cluster reset of F6-3: started once, never killed or repeated, judged by its own words."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from rke2_acceptance.components.restore import seal
from rke2_acceptance.components.restore.reset import (
    ClusterResets,
    ResetState,
    ResetVerdict,
    evaluate_reset,
    get_reset_stderr_path,
    get_reset_unit_name,
)
from rke2_acceptance.components.restore.server_setup import ENVIRONMENT_FILES
from rke2_acceptance.drills.step import StepOutcome, build_display_fields
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.queries.commands import RKE2
from rke2_acceptance.queries.milestones import RESET
from rke2_acceptance.queries.requests import HostCommand

if TYPE_CHECKING:
    from rke2_acceptance.components.restore.reset import ResetRun
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Cluster, Node

_MAX_LOGGED_LINES = 400


def build_reset_command(node: Node, cluster: Cluster, run: str, snapshot_path: str) -> HostCommand:
    """Starts the reset in a unit of its own and returns at once.

    The unit has the server's own environment files and no time limit; it leaves its mark before
    it touches anything, so that no later run can mistake what it left for a cluster to drill on.
    """
    reset = f"{RKE2} server --cluster-reset --cluster-reset-restore-path={snapshot_path}"
    script = f"{seal.build_seal_command('commit', run)} && exec {reset}"
    properties = [
        "Type=oneshot",
        "RemainAfterExit=yes",
        "TimeoutStartSec=infinity",
        *(f"EnvironmentFile=-{file}" for file in ENVIRONMENT_FILES),
        f"StandardOutput=append:{get_reset_stderr_path(run).removesuffix('.err')}.out",
        f"StandardError=append:{get_reset_stderr_path(run)}",
    ]
    options = " ".join(f"--property={each}" for each in properties)
    command = (
        f"sudo -n systemd-run --quiet --no-block --unit={get_reset_unit_name(run)} {options} -- "
        f"/bin/sh -c {shlex.quote(script)}"
    )
    return HostCommand(node.name, command, cluster.limits.command)


class ResetStep:
    """One reset on the first control plane, to the snapshot at that absolute path there."""

    def __init__(self, context: DrillContext, node: Node, snapshot_path: str) -> None:
        self._context = context
        self._node = node
        self._request = build_reset_command(node, context.cluster, context.run, snapshot_path)
        self._log_fields = {"host": node.name, "command": self._request.command}

    def announce(self) -> None:
        """Look a last time whether it may begin, and record that it does.

        Raises:
            Stopped, Undecided: it may not; nothing was reset.
        """
        context = self._context
        context.require_change_allowed()
        context.interrupt_message = "does not undo: it FREEZES"
        said = build_display_fields(
            f"etcd on {self._node.name} to the snapshot; no undo from here on", "RESET"
        )
        # `stales`: from here on nothing earlier counts, whatever becomes of the reset.
        context.announce(RESET, stales=True, **self._log_fields, **said)

    def run(self) -> InconclusiveError | None:
        """Start it and wait for its end; a signal ends the waiting, never the reset.

        Returns:
            Why it never began, if its node refused it; then all can be undone.

        Raises:
            CheckFailedError: it failed, or has not ended within the limit.
            InconclusiveError: its state is not known.
            StopRequestedError: a signal arrived while it was waited for.
        """
        context, about = self._context, self._log_fields
        context.client.send([self._request])
        verdict = context.or_placeholder(
            self._wait_until_finished, ResetVerdict(ResetState.SUCCEEDED, "")
        )
        if (
            verdict.state is ResetState.FAILED
            and self._fetch_reset_run().unit.status in seal.REFUSED_STATUSES
        ):
            # The marks have the last word, not an exit status that rke2 could have given too.
            seal.ServerSeal(context).start_on_old_database(self._node, reset_sent=True)
            why = f"{self._node.name} refused the reset: its server was started meanwhile"
            context.log(RESET, state=StepOutcome.NOT_SENT, why=why, **about)
            return InconclusiveError(why)
        state = "done" if verdict.state is ResetState.SUCCEEDED else "failed"
        context.log(RESET, state=state, why=verdict.reason, output=self._read_output(), **about)
        if verdict.state is not ResetState.SUCCEEDED:
            raise CheckFailedError(verdict.reason)
        return None

    def _wait_until_finished(self) -> ResetVerdict:
        limit = self._context.cluster.limits.cluster_reset
        verdict = ResetVerdict(ResetState.RUNNING, "nothing was seen of it yet")

        def still_running() -> tuple[str, ...]:
            nonlocal verdict
            verdict = evaluate_reset(self._fetch_reset_run())
            if verdict.state is not ResetState.RUNNING:
                # Its words may have been read just before its last ones, its state just after.
                verdict = evaluate_reset(self._fetch_reset_run())
            return (verdict.reason,) if verdict.state is ResetState.RUNNING else ()

        self._context.wait_until_passes(still_running, "the reset ends", within=limit)
        return verdict

    def _fetch_reset_run(self) -> ResetRun:
        resets = ClusterResets(self._context.cluster, self._context.client)
        return self._context.retry_once(
            lambda: resets.reset_run.refresh(self._node, self._context.run)
        )

    def _read_output(self) -> list[str]:
        return [line.text for line in self._fetch_reset_run().lines[-_MAX_LOGGED_LINES:]]
