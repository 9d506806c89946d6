"""FREEZE: the response to any error after the cluster reset has begun.

Nothing is started or killed. The latch blocks other drills, and the operator is told the state.
"""

from __future__ import annotations

import fnmatch
from typing import TYPE_CHECKING

from rke2_acceptance.components.etcd.etcd import Etcd, get_member_list
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.restore.seal import SEAL_DIR
from rke2_acceptance.drills.recovery import get_error_message
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError, is_check_failure
from rke2_acceptance.queries.findings import Finding, format_findings
from rke2_acceptance.queries.host.machine import SERVER_DB_DIR
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import excerpt, require_success, value_or_unknown

if TYPE_CHECKING:
    from typing import Self

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node


_FROZEN_HEADING = "FROZEN, touch nothing, do NOT retry"
_RECOVERY_HINT = (
    "the runbook's recovery options (F6-3, 'Only documented, version-supported recovery', 1 to 4) "
    "are the lead's decision; a normal start can bring up an empty cluster that reports ok"
)


class FreezeOnError:
    """A context manager that leaves the cluster untouched (FROZEN) if its block raises.

    The latch on the bastion is set beforehand, so that it exists even if this process is killed.
    The mark on the server is set by the reset's own systemd unit.

    Attributes:
        remaining_steps: The steps of the procedure that have not been done, for the error message.
        latched: Whether the latch on the bastion was set.
    """

    def __init__(self, context: DrillContext, node: Node) -> None:
        self._context = context
        self._node = node
        self.remaining_steps = ""
        self.latched = False

    def latch(self) -> None:
        """Set the latch on the bastion, which blocks all other drills, before the reset begins.

        Raises:
            InconclusiveError: The latch could not be set or logged. The reset must not run then.
        """
        context, host = self._context, self._context.cluster.admin_host
        reason = f"{context.gate} of run {context.run} has not ended"
        context.announce("latch", host, why=reason)
        self.latched = True
        context.locks.set_latch(reason)
        context.log("latch", state="done", host=host)

    def unlatch(self) -> None:
        """Clear the latch if it was set. Call this once the cluster has recovered."""
        if self.latched:
            self._context.locks.clear_latch()
            self._context.log("latch", host=self._context.cluster.admin_host, state="cleared")

    def __enter__(self) -> Self:
        """Enter the part of the restore in which nothing is undone."""
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        """After an error, log the FREEZE and raise with the state and the remaining steps.

        Raises:
            CheckFailedError: The error was a failed check.
            InconclusiveError: The error was anything else.
        """
        if error is None:
            return
        context, cluster = self._context, self._context.cluster
        reason = get_error_message(error) or type(error).__name__
        remaining = Finding(
            f"not done: {self.remaining_steps}",
            where=", ".join(node.name for node in cluster.control_planes),
            details=[
                "nothing was started or killed since",
                f"servers not yet restarted refuse to start (marks in {SEAL_DIR})",
                f"latched on {cluster.admin_host}",
            ],
            hint=_RECOVERY_HINT,
        )
        context.log("freeze", state="frozen", why=reason, remaining=self.remaining_steps)
        with context.recovering(cluster.limits.command, "the record of what is FROZEN"):
            context.latch(format_findings([reason, remaining], _FROZEN_HEADING))
            observations = self._collect_observed_state()
        context.log("the observed state", state="done", host=self._node.name, output=observations)
        observed = Finding(
            f"observed on {self._node.name}", where=self._node.name, details=observations
        )
        error_type = CheckFailedError if is_check_failure(error) else InconclusiveError
        raise error_type(format_findings([reason, remaining, observed], _FROZEN_HEADING)) from error

    def _collect_observed_state(self) -> list[str]:
        """Read the state that the runbook wants recorded before anybody touches the cluster."""
        cluster, client, node = self._context.cluster, self._context.client, self._node
        request = HostCommand(node.name, f"sudo -n ls -1 {SERVER_DB_DIR}", cluster.limits.command)

        def describe_presence(pattern: str) -> str:
            names = require_success(client.send([request])[request]).text.split()
            matches = fnmatch.filter(names, pattern)
            return f"present, {excerpt(' '.join(matches))}" if matches else "absent"

        def describe_members() -> str:
            listing = get_member_list(Etcd(cluster, client).membership(), node)
            return excerpt(", ".join(member.name or "unstarted" for member in listing.members))

        self._context.clear_cache()
        observations = {
            "db/reset-flag": value_or_unknown(lambda: describe_presence("reset-flag")),
            "db/etcd-old-*": value_or_unknown(lambda: describe_presence("etcd-old-*")),
            "member list": value_or_unknown(describe_members),
            "/readyz": value_or_unknown(
                lambda: (
                    format_findings(check_api_ready(Api(cluster, client).readyz_through_vip()))
                    or "ok"
                )
            ),
        }
        # Hints are cut off, because advice meant for a gate is wrong on a FROZEN cluster.
        texts = {
            label: getattr(value, "reason", str(value)) for label, value in observations.items()
        }
        return [f"{label}: {text.partition('; ')[0]}" for label, text in texts.items()]
