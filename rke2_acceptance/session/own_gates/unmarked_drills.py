"""Keeps a test without the marker `drill` from taking a node down without authorization.

This is a guard against mistakes. It reads only the text of commands, as the guard of drills does.
"""

from __future__ import annotations

import re
import threading
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.drills.disruptive_commands import (
    STOPPING_EFFECTS,
    CommandEffect,
    list_effects,
    list_root_effects,
)
from rke2_acceptance.session.outcomes import NotRunError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.requests import Request
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run import Run

_ADD_MARKER: Final = "add @pytest.mark.drill to the test"
_DRY_RUN: Final = re.compile(r"--dry-run=(client|server)")


def _drains_node(request: Request) -> bool:
    """Return whether a test's command drains or cordons a node, from whichever host."""
    if not (isinstance(request, HostCommand) and request.is_from_test):
        return False
    stdin = (request.stdin or b"").decode(errors="replace")
    if _DRY_RUN.search(request.command + stdin):
        return False
    # Only a drain has an effect of its own, and a cordon is written in the same way.
    command, stdin = (text.replace(" cordon ", " drain ") for text in (request.command, stdin))
    return CommandEffect.DRAIN in list_effects(command, stdin=stdin)


@dataclass
class UnmarkedDrillGuard:
    """Reads the commands of one test that is not a drill, from its fixtures to its teardown.

    Attributes:
        start_drill: Admits and starts the test as a plain drill. It is None without authorization.
        is_in_teardown: Whether the test itself has ended, so that it can no longer be skipped.
    """

    run: Run
    attempt: GateAttempt
    start_drill: Callable[[], None] | None
    is_in_teardown: bool = False
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def check_requests(self, requests: Sequence[Request]) -> None:
        """Make the test a drill, or else end it, if one of the requests takes a node down."""
        if any(map(_drains_node, requests)):
            # Refusing the command would change the verdict of a test that has passed until now.
            self._add_note(f"sent `kubectl drain` or `cordon`, but is not a drill; {_ADD_MARKER}")
        hosts = [
            request.host
            for request in requests
            if isinstance(request, HostCommand) and self._takes_node_down(request)
        ]
        if not hosts:
            return
        try:
            with self._lock:
                if self.run.drill_activity is None:
                    self._become_drill(hosts[0])
        except NotRunError as refusal:
            if self.is_in_teardown and self.attempt.not_run is None:
                raise InconclusiveError(refusal.reason) from None
            # The attempt keeps this verdict even if the test catches the exception.
            self.attempt.skip(refusal.verdict, refusal.reason)
        activity = self.run.drill_activity
        assert activity is not None
        activity.record_requests(requests)

    def _become_drill(self, host: str) -> None:
        """Start the test as a drill, or raise `NotRunError`."""
        if self.attempt.not_run:
            raise self.attempt.not_run
        if self.start_drill is None:
            finding = Finding(
                f"a command that takes {host} down was not sent, because the test is not a drill",
                hint=Fix(f"{_ADD_MARKER}, and run it with --authorize=NAME"),
            )
            # The console has no card for an UNAUTHORIZED test if another test has failed.
            self._add_note(f"would take a node down, so its command was not sent; {_ADD_MARKER}")
            raise NotRunError(Verdict.UNAUTHORIZED, finding)
        self._add_note(f"takes a node down, so it is treated as a drill; {_ADD_MARKER}")
        self.start_drill()

    def _takes_node_down(self, request: HostCommand) -> bool:
        """Return whether a test's command does so as root. If it only might, add a note."""
        if not request.is_from_test:
            return False
        node = next((node for node in self.run.cluster.nodes if node.name == request.host), None)
        if node is None:
            return False
        units = [get_rke2_unit_name(node)]
        stdin = (request.stdin or b"").decode(errors="replace")
        if STOPPING_EFFECTS.isdisjoint(list_effects(request.command, units, stdin)):
            return False
        is_root = self._may_log_in_as_root(node)
        effects = list_root_effects(request.command, units, stdin, is_root=is_root)
        if STOPPING_EFFECTS.intersection(effects):
            return True
        self._add_note(f"sent a command that may take a node down; if it does, {_ADD_MARKER}")
        return False

    def _may_log_in_as_root(self, node: Node) -> bool:
        """Return False only if the login user is known not to be root."""
        if node.login.user:
            return node.login.user == "root"
        request = HostCommand(node.name, "id -u", self.run.cluster.limits.command)
        result = self.run.client.send_uncached(request)
        if not isinstance(result, CommandResult) or result.rc != 0:
            return True
        return result.text.strip() == "0"

    def _add_note(self, text: str) -> None:
        """Add a note about the test, once for all of its hosts."""
        note = f"{self.attempt.gate.id} {text}"
        if note not in self.run.notes:
            self.run.add_note(note)
