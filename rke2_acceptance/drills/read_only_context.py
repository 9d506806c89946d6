"""What a drill stands on: asking, waiting, and being stopped in time. It changes nothing.

Here and in all of a drill, a measured no raises `CheckFailedError`, and what could not be asked, or is
not known to be done, raises `InconclusiveError`.
"""

from __future__ import annotations

import itertools
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from operator import not_
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from rke2_acceptance.drills.health import HealthChecks
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.units import DrillUnits
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import check_all, format_findings, require_no_findings
from rke2_acceptance.queries.polling import poll_until
from rke2_acceptance.queries.results import require_success

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.drills.authorization import Authorization
    from rke2_acceptance.drills.locks import DrillLocks
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.requests import Client, HostCommand

T = TypeVar("T")
INTERRUPT_WITHOUT_UNDO = "stop at the next safe point; that undoes nothing"


class StepLogger(Protocol):
    """Writes one `step` line; False when the log cannot be written any more."""

    def __call__(self, title: str, /, **fields: Any) -> bool:
        """Record it before it happens, or what became of it."""
        ...


@dataclass
class ReadOnlyContext:
    """One drill's surroundings.

    Attributes:
        run: the run's id, in the names of transient units.
        gate: the gate's id.
        client: reaches the hosts; `clear_cache` lets silent ones be tried again.
        get_pending_signal: the name of a signal that arrived, or None.
        show_progress: the live line.
        record_deviation: records how the commands differ from the runbook's.
        add_note: tells the operator something at the end of the run.
        show_line: a line that stays on the screen, and is no step of the log.
        interrupt_message: what Ctrl-C does now.
    """

    cluster: Cluster
    run: str
    gate: str
    client: Client
    clear_cache: Callable[[], None]
    locks: DrillLocks
    authorization: Authorization
    log: StepLogger
    get_pending_signal: Callable[[], str | None]
    show_progress: Callable[[str], None]
    record_deviation: Callable[[str], None]
    add_note: Callable[[str], None]
    checks: HealthChecks = field(default_factory=HealthChecks)
    show_line: Callable[[str], None] = field(default=lambda _said: None, kw_only=True)
    interrupt_message: str = "stop safely and undo"
    _step_numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    _recovery_deadline: float | None = None

    def require_only_control_planes(self) -> None:
        """`DrillRefusedError`, whatever the options, if the cluster has more than its control planes."""
        if findings := self.evaluate(
            lambda: self.checks.check_only_control_planes(self.cluster, self.client)
        ):
            raise DrillRefusedError(format_findings(findings))

    @property
    def units(self) -> DrillUnits:
        """The units of a node that drills stop and make."""
        return DrillUnits(self.cluster, self.client)

    @contextmanager
    def recovering(self, timeout: float, description: str = "the undo") -> Iterator[None]:
        """Inside, no signal ends a wait: undo is never cut. Its waits are over after `timeout`."""
        self._recovery_deadline = time.monotonic() + timeout
        self.interrupt_message = f"stop after {description}, which is never cut"
        try:
            yield
        finally:
            self._recovery_deadline, self.interrupt_message = None, INTERRUPT_WITHOUT_UNDO

    @property
    def remaining_recovery_time(self) -> float | None:
        """Seconds that a recovery may still take; None outside one."""
        if self._recovery_deadline is None:
            return None
        return max(0.0, self._recovery_deadline - time.monotonic())

    def raise_if_interrupted(self) -> None:
        """Raise `StopRequestedError` when a signal arrived, but never in a recovery."""
        if self._recovery_deadline is None and (signal := self.get_pending_signal()):
            raise StopRequestedError(f"interrupted by {signal} during {self.gate}")

    def or_placeholder(self, read: Callable[[], T], placeholder: T) -> T:
        """What an observation tells; in a plan, where nothing answers, what stands for it."""
        del placeholder
        return read()

    def read_stdout(self, request: HostCommand, placeholder: str = "") -> str:
        """What a command prints now; it must succeed."""
        answers = self.client.refresh([request])
        return self.or_placeholder(lambda: require_success(answers[request]).text, placeholder)

    def evaluate(self, check: Callable[[], Findings]) -> Findings:
        """Look once; what speaks against the claim. A plan sees nothing that does."""
        return self.or_placeholder(check, ())

    def require(self, *checks: Callable[[], Findings], failure_message: str = "") -> None:
        """Look once at all of it; nothing may speak against it."""
        require_no_findings(self.evaluate(lambda: check_all(*checks)), failure_message)

    def retry_once(self, read: Callable[[], T]) -> T:
        """Observe; a host that stays silent is asked once more over a new connection."""
        try:
            return read()
        except InconclusiveError:
            self.clear_cache()
            return read()

    def reverify_if_stale(
        self,
        description: str,
        verify: Callable[[], None],
        *,
        last_verified: float | None,
        max_age: float,
    ) -> None:
        """Prove it again, and log that, if it was `last_verified` proved (monotonic) too long ago."""
        title, why = f"prove {description} again", "this run has not proved it"
        if last_verified is not None:
            if (age := time.monotonic() - last_verified) <= max_age:
                return
            why = f"proved {age:.0f} s ago, at most {max_age:g} s are allowed"
        try:
            self.retry_once(verify)
        except (AssertionError, InconclusiveError) as error:
            self.log(title, state="failed", why=f"{why}; {error}")
            raise
        self.log(title, state="done", why=why)

    def wait_until_passes(
        self, check: Callable[[], Findings], description: str, *, within: float
    ) -> None:
        """Wait until a look finds nothing, as `poll_until`; `StopRequestedError` when a signal arrives.

        `description` follows "waiting until"; if it never holds, the look's findings say why.
        """

        def on_wait(claim: str, elapsed: float, limit: float) -> None:
            self.raise_if_interrupted()
            self.show_progress(
                f"{self.gate}: waiting until {claim}: {elapsed:.0f} s of {limit:.0f} s"
            )

        def observe() -> str:
            self.clear_cache()
            return format_findings(check())

        if self.remaining_recovery_time is not None:
            within = min(within, self.remaining_recovery_time)
        every = self.cluster.limits.vip_poll
        poll_until(
            observe, not_, within=within, every=every, description=description, on_wait=on_wait
        )

    def wait_and_report(
        self, check: Callable[[], Findings], description: str, *, within: float
    ) -> None:
        """The same, where no other line tells that it holds: `description` then stays on the screen."""
        self.wait_until_passes(check, description, within=within)
        self.show_line(description)

    def pause(self, seconds: float, description: str) -> None:
        """Let time pass while the sampler watches; `StopRequestedError` when a signal arrives."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            self.raise_if_interrupted()
            self.show_progress(f"{self.gate}: {description}: {left:.0f} s left")
            time.sleep(min(left, 0.2))

    @contextmanager
    def undo_on_error(
        self, undo: Callable[[BaseException | None], None], when: str
    ) -> Iterator[None]:
        """What goes wrong inside is told to the undo, then raised; a plan says `when` that is."""
        del when
        try:
            yield
        except BaseException as failure:
            undo(failure)
            raise
