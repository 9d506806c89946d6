"""The cluster reset of F6-3, which is started once and is never killed or repeated."""

import shlex

from rke2_acceptance.cluster.queries.commands import RKE2
from rke2_acceptance.cluster.queries.findings import Finding, Findings
from rke2_acceptance.cluster.queries.milestones import RESET
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.restore_drill import seal
from rke2_acceptance.components.restore_drill.reset import (
    ClusterResets,
    ResetState,
    ResetVerdict,
    evaluate_reset,
    format_reset_command,
    get_reset_stderr_path,
    get_reset_unit_name,
)
from rke2_acceptance.drills.step import StepOutcome, build_display_fields
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.components.restore_drill.reset import ResetRun
lazy from rke2_acceptance.drills.context import DrillContext

_MAX_LOGGED_LINES = 400


def build_reset_command(node: Node, cluster: Cluster, run: str, snapshot_path: str) -> HostCommand:
    """Return the command that starts the reset in a transient unit without waiting for it.

    The unit gets the environment of the server and has no time limit. It sets its mark before it
    changes anything, so that no later run can mistake a half-restored cluster for one that is fit
    for a drill.
    """
    environment_file = f"/run/rke2-acceptance/reset-{run}.env"
    reset = format_reset_command(RKE2, snapshot_path)
    script = f"rm -f {environment_file}; {seal.build_seal_command('commit', run)} && exec {reset}"
    properties = [
        "Type=oneshot",
        "RemainAfterExit=yes",
        "TimeoutStartSec=infinity",
        f"StandardOutput=append:{get_reset_stderr_path(run).removesuffix('.err')}.out",
        f"StandardError=append:{get_reset_stderr_path(run)}",
    ]
    options = " ".join(f"--property={setting}" for setting in properties)
    launch = seal.build_seal_command("launch", run, environment_file)
    command = (
        f"sudo -n {launch} --unit={get_reset_unit_name(run)} {options} -- "
        f"/bin/sh -c {shlex.quote(script)}"
    )
    return HostCommand(node.name, command, cluster.limits.command)


class ResetStep:
    """One reset of the first server to the snapshot at an absolute path on that server."""

    def __init__(
        self, context: DrillContext, node: Node, snapshot_path: str, within: float
    ) -> None:
        self._within = within
        self._context = context
        self._node = node
        self._request = build_reset_command(node, context.cluster, context.run, snapshot_path)
        self._log_fields = {"host": node.name, "command": self._request.command}

    def announce(self) -> None:
        """Check one last time that changes are allowed, and log that the reset begins.

        Raises:
            StopRequestedError: A signal arrived. Nothing was reset.
            InconclusiveError: The reset may not begin for another reason. Nothing was reset.
        """
        context = self._context
        context.require_change_allowed()
        context.interrupt_message = "does not undo: it FREEZES"
        display_fields = build_display_fields(
            f"etcd on {self._node.name} to the snapshot; no undo from here on", "RESET"
        )
        # `stales` makes all earlier results stale, whatever the outcome of the reset.
        context.announce(RESET, stales=True, **self._log_fields, **display_fields)

    def run(self) -> InconclusiveError | None:
        """Start the reset and wait for it. A signal stops the waiting but never the reset.

        Returns:
            None on success. If the node refused to begin, an error that says why; everything can
            then still be undone.

        Raises:
            CheckFailedError: The reset failed or timed out.
            InconclusiveError: The state of the reset is unknown.
            StopRequestedError: A signal arrived during the wait.
        """
        context, log_fields = self._context, self._log_fields
        context.client.send([self._request])
        verdict = context.or_placeholder(
            self._wait_until_finished, ResetVerdict(ResetState.SUCCEEDED, "")
        )
        if (
            verdict.state is ResetState.FAILED
            and self._fetch_reset_run().unit.status in seal.REFUSED_STATUSES
        ):
            # rke2 could exit with the same status, so the marks on the node decide whether it
            # began.
            seal.ServerSeal(context).start_on_old_database(self._node, reset_sent=True)
            reason = f"{self._node.name} refused the reset: its server was started meanwhile"
            context.log(RESET, state=StepOutcome.NOT_SENT, why=reason, **log_fields)
            return InconclusiveError(reason)
        state = "done" if verdict.state is ResetState.SUCCEEDED else "failed"
        context.log(
            RESET, state=state, why=verdict.reason, output=self._read_output(), **log_fields
        )
        if verdict.state is not ResetState.SUCCEEDED:
            raise CheckFailedError(verdict.reason)
        return None

    def _wait_until_finished(self) -> ResetVerdict:
        """Wait until RKE2's cluster reset has ended on the node."""
        limit = self._within
        verdict = ResetVerdict(ResetState.RUNNING, "it has not been observed yet")

        def still_running() -> Findings:
            nonlocal verdict
            verdict = evaluate_reset(self._fetch_reset_run())
            if verdict.state is not ResetState.RUNNING:
                # Read again: the output may have been read just before the exit, and the state just
                # after.
                verdict = evaluate_reset(self._fetch_reset_run())
            return (Finding(verdict.reason),) if verdict.state is ResetState.RUNNING else ()

        self._context.wait_until_passes(still_running, "the reset ends", within=limit)
        return verdict

    def _fetch_reset_run(self) -> ResetRun:
        """Fetch the current state and output of the cluster reset, retrying once."""
        resets = ClusterResets(self._context.cluster, self._context.client)
        return self._context.retry_once(
            lambda: resets.reset_run.refresh(self._node, self._context.run)
        )

    def _read_output(self) -> list[str]:
        """Return the last lines that the cluster reset printed."""
        return [line.text for line in self._fetch_reset_run().lines[-_MAX_LOGGED_LINES:]]
