"""FREEZE: after a reset began, trouble means start nothing, kill nothing, latch, and tell."""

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
    "are the lead's decision; a normal start can come up as an empty cluster that says ok"
)


class FreezeOnError:
    """Inside, whatever goes wrong freezes the cluster as it is.

    The latch on the bastion is set before, so that it is there even if this process is killed; the
    mark on the control plane is set by the reset's own unit.

    Attributes:
        remaining_steps: the steps of the procedure that were not done, for the message.
        latched: the latch on the bastion was set.
    """

    def __init__(self, context: DrillContext, node: Node) -> None:
        self._context = context
        self._node = node
        self.remaining_steps = ""
        self.latched = False

    def latch(self) -> None:
        """Forbid every other drill before the reset begins.

        Raises:
            InconclusiveError: it could not be set, or not be recorded; then there is no reset.
        """
        context, host = self._context, self._context.cluster.bastion.name
        why = f"{context.gate} of run {context.run} has not ended"
        context.announce("latch", host, why=why)
        self.latched = True
        context.locks.set_latch(why)
        context.log("latch", state="done", host=host)

    def unlatch(self) -> None:
        """The cluster is whole: take the latch away."""
        if self.latched:
            self._context.locks.clear_latch()
            self._context.log("latch", host=self._context.cluster.bastion.name, state="cleared")

    def __enter__(self) -> Self:
        """From here on nothing is undone."""
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        """Tell what froze and what is left to do; only a measured no stays a `CheckFailedError`."""
        if error is None:
            return
        context, cluster = self._context, self._context.cluster
        why = get_error_message(error) or type(error).__name__
        left = Finding(
            f"not done: {self.remaining_steps}",
            where=", ".join(node.name for node in cluster.control_planes),
            details=[
                "nothing was started or killed since",
                f"servers whose turn had not come refuse to start (marks in {SEAL_DIR})",
                f"latched on {cluster.bastion.name}",
            ],
            hint=_RECOVERY_HINT,
        )
        context.log("freeze", state="frozen", why=why, remaining=self.remaining_steps)
        with context.recovering(cluster.limits.command, "the record of what is FROZEN"):
            context.latch(format_findings([why, left], _FROZEN_HEADING))
            seen = self._collect_observed_state()
        context.log("the observed state", state="done", host=self._node.name, output=seen)
        observed = Finding(f"observed on {self._node.name}", where=self._node.name, details=seen)
        kind = CheckFailedError if is_check_failure(error) else InconclusiveError
        raise kind(format_findings([why, left, observed], _FROZEN_HEADING)) from error

    def _collect_observed_state(self) -> list[str]:
        """What the runbook wants recorded before anybody touches anything; it only looks."""
        cluster, client, node = self._context.cluster, self._context.client, self._node
        request = HostCommand(node.name, f"sudo -n ls -1 {SERVER_DB_DIR}", cluster.limits.command)

        def there(pattern: str) -> str:
            names = require_success(client.send([request])[request]).text.split()
            found = fnmatch.filter(names, pattern)
            return f"present, {excerpt(' '.join(found))}" if found else "absent"

        def members() -> str:
            listing = get_member_list(Etcd(cluster, client).membership(), node)
            return excerpt(", ".join(each.name or "unstarted" for each in listing.members))

        self._context.clear_cache()
        seen = {
            "db/reset-flag": value_or_unknown(lambda: there("reset-flag")),
            "db/etcd-old-*": value_or_unknown(lambda: there("etcd-old-*")),
            "member list": value_or_unknown(members),
            "/readyz": value_or_unknown(
                lambda: (
                    format_findings(check_api_ready(Api(cluster, client).readyz_through_vip()))
                    or "ok"
                )
            ),
        }
        # Advice that fits a gate is wrong here.
        told = {what: getattr(each, "reason", str(each)) for what, each in seen.items()}
        return [f"{what}: {each.partition('; ')[0]}" for what, each in told.items()]
