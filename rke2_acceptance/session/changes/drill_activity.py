"""Records what a user's drill sends, so that its alarm can end if nothing that it did remains.

A command does not show whether it changes anything, but the function that the test called does:
`host.exists` is a query, and `host.run` may do anything. What a subprocess does is not seen.
"""

from __future__ import annotations

import inspect
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.queries.milestones import LOCKING
from rke2_acceptance.queries.query import Observer
from rke2_acceptance.queries.requests import HostCommand, KubeChange, KubeExec, KubeGet

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.queries.requests import Request

_LIBRARIES: Final = frozenset({__name__.partition(".")[0], "testinfra"})
_FUNCTIONS_THAT_RUN_ANYTHING: Final = frozenset(
    {"run", "run_expect", "run_test", "check_output", "execute", "run_on_admin_host"}
    | {"send", "refresh", "prefetch", "send_uncached", "stream", "download"}
)
"""The methods of hosts, testinfra's modules and the client that send what they are given."""


@dataclass
class DrillActivity:
    """What one attempt at a user's drill has done, from its first fixture to its teardown.

    Attributes:
        is_repeat: Whether the alarm of an earlier attempt was open when this one started.
        context: The test's `drill_context`, if it has one.
        has_logged_step: Whether `run_drill` or the test itself has logged a step.
        has_own_changes: Whether it may have changed something other than through `run_drill`.
    """

    is_repeat: bool
    context: DrillContext | None = None
    has_logged_step: bool = False
    has_own_changes: bool = False

    @property
    def awaits_recovery(self) -> bool:
        """Return whether a call of `run_drill` has begun its fault and has not been undone."""
        return self.context is not None and self.context.awaits_recovery

    @property
    def may_have_left_changes(self) -> bool:
        """Return whether a change of this attempt, or of an earlier one, may remain."""
        return self.is_repeat or self.has_own_changes or self.awaits_recovery

    def record_step(self, title: str) -> None:
        """Record a step that is being logged. Taking the lock does not count."""
        if title == LOCKING:
            return
        self.has_logged_step = True
        if _find_called_function() != (run_drill.__module__, run_drill.__name__):
            self.has_own_changes = True

    def record_requests(self, requests: Iterable[Request]) -> None:
        """Record requests that are about to be sent, whether or not they will be answered."""
        if not self.has_own_changes and any(map(_may_change_cluster, requests)):
            self.has_own_changes = True


def _may_change_cluster(request: Request) -> bool:
    """Return whether the request that the current thread is sending may change something."""
    if isinstance(request, HostCommand | KubeExec):
        module, function = _find_called_function()
        if module == "testinfra.modules.salt":
            return True
        # An observer's query has a `refresh` too.
        return function in _FUNCTIONS_THAT_RUN_ANYTHING and module != Observer.__module__
    # Only the `kube` fixture sends a GET with headers, and its path may lead into a container.
    if isinstance(request, KubeChange) or (isinstance(request, KubeGet) and request.headers):
        from rke2_acceptance.transport.api_client import is_read_only

        return not is_read_only(request)
    return False


def _find_called_function() -> tuple[str, str]:
    """Return the module and the name of the function through which other code has got here."""
    called = ("", "")
    frame = inspect.currentframe()
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        package = module.partition(".")[0]
        if package in _LIBRARIES:
            called = (module, frame.f_code.co_name)
        elif package not in sys.stdlib_module_names:
            break
        frame = frame.f_back
    return called
