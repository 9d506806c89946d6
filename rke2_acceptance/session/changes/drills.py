"""What a run needs beside reading: a named authorization, the lock, and a drill's surroundings."""

from __future__ import annotations

import platform
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.applylog.samples import SampleFile
from rke2_acceptance.components.restore.snapshot.shared_state import RestoreState
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.availability.monitor import AvailabilityMonitor
from rke2_acceptance.drills.availability.sampler import Sampler
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.notes import split_into_findings, summarize_finding
from rke2_acceptance.drills.step import build_display_fields
from rke2_acceptance.gates import Phase
from rke2_acceptance.inventory.verdicts import InconclusiveError, Verdict
from rke2_acceptance.queries.findings import format_findings
from rke2_acceptance.queries.polling import poll_until
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.changes.countdown import count_down, format_announcement
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from rke2_acceptance.session.outcomes import NotRunError
from rke2_acceptance.session.output.drill_progress import DrillProgress
from rke2_acceptance.transport.copy_plan import FileCopy
from rke2_acceptance.transport.file_transfer import FileCopier

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.drills.availability.recorder import RecordSink
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.queries.requests import HostCommand
    from rke2_acceptance.session.commands.dry_run import PlanSection
    from rke2_acceptance.session.interrupts import SignalHandler
    from rke2_acceptance.session.run import Run


@dataclass
class DrillManager:
    """The drills of one run.

    Attributes:
        authorized_by: the human named by `--authorize`, or None.
        scope: ids of the gates the authorization covers.
        window: seconds it lasts.
        plan: what the run will do; shown before its first change.
    """

    run: Run
    signal_handler: SignalHandler
    authorized_by: str | None
    scope: frozenset[str]
    window: float
    plan: Callable[[], Iterator[PlanSection]]
    memory: RestoreState = field(default_factory=RestoreState)
    progress: DrillProgress | None = None
    _authorization: Authorization | None = None
    _announced: bool = False
    _locks: DrillLocks | None = field(default=None, repr=False)
    _context: DrillContext | None = field(default=None, repr=False)

    @property
    def locks(self) -> DrillLocks:
        """Lock, STOP file and latch on the bastion."""
        if self._locks is None:
            run = self.run
            owner = {
                "name": self.authorized_by,
                "operator": run.operator,
                "run": run.ledger.run,
                "host": platform.node(),
                "at": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}",
                "gates": sorted(self.scope),
            }
            self._locks = DrillLocks(run.cluster, run.client, owner)
        return self._locks

    def is_in_scope(self, gate: Gate) -> bool:
        """Whether somebody authorizes that gate's drill in this run."""
        return bool(self.authorized_by) and gate.id in self.scope

    def require_no_latch(self) -> None:
        """A latch comes before anything else that may stand in a drill's way.

        Raises:
            NotRunError: BLOCKED, because it is set or cannot be read.
        """
        try:
            self.locks.require_no_latch_or_stop()
        except (DrillRefusedError, InconclusiveError) as reason:
            raise NotRunError(Verdict.BLOCKED, str(reason)) from None

    def require_authorized(self, gate: Gate) -> None:
        """Let an authorized gate run.

        Raises:
            NotRunError: UNAUTHORIZED, with how to authorize it.
            RunInterruptedError: somebody stopped the countdown before the first change.
        """
        if not self.authorized_by and gate.phase is Phase.F6 and self.run.gate_statuses.has_workers:
            raise NotRunError(
                Verdict.BLOCKED, "F6 is for a cluster without workers; this one has some"
            )
        if not self.authorized_by:
            raise NotRunError(
                Verdict.UNAUTHORIZED, "a drill needs a human's word: --authorize=NAME"
            )
        if self._authorization is None:
            self._authorization = self._record_authorization(self.authorized_by)
        if why := self._authorization.find_refusal_reason(gate.id, self.run.identity):
            raise NotRunError(Verdict.UNAUTHORIZED, why)
        if not self._announced:
            self._announced = True
            self._announce(self._authorization)

    def _announce(self, authorization: Authorization) -> None:
        """Before the first change to a real cluster, whoever watches may still stop it."""
        run = self.run
        if run.mode != "real" or not Terminal.is_interactive:
            return
        for line in format_announcement(run.cluster, authorization, self.plan()):
            run.live.print_notice(line)
        count_down(run.live, run.cluster.name, run.cluster.limits.authorization_countdown)

    def _record_authorization(self, name: str) -> Authorization:
        """Record the authorization, for the cluster that answers, before any change.

        Raises:
            NotRunError: UNAUTHORIZED, because nobody knows which cluster it would be for.
        """
        run = self.run
        if run.identity is None:
            why = run.identity_error or "there is no cluster yet"
            unknown = format_findings([why], "nobody knows which cluster the authorization is for")
            raise NotRunError(Verdict.UNAUTHORIZED, unknown)
        given = Authorization(
            name=name,
            scope=self.scope,
            at=datetime.now(UTC),
            window=self.window,
            cluster=run.identity,
            operator=run.operator,
        )
        if not run.write_log(LineKind.AUTHORIZATION, **given.to_log_fields()):
            raise NotRunError(Verdict.UNAUTHORIZED, "the apply log is broken, and cannot record it")
        run.send_log_anchor()
        return given

    def create_context(self, gate_id: str) -> DrillContext:
        """What the drill of this gate works with."""
        assert self._authorization is not None
        run = self.run

        def log(what: str, /, **fields: Any) -> bool:
            if written := run.log_step(what, gate=gate_id, **fields):
                narration.show_step(fields)
            return written

        def deviate(why: str) -> None:
            run.write_log(LineKind.DEVIATION, gate=gate_id, deviation=why)
            run.record_fact("deviation", why)

        context = self._context = DrillContext(
            cluster=run.cluster,
            run=run.ledger.run,
            gate=gate_id,
            client=run.client,
            clear_cache=run.client.clear_cache,
            locks=self.locks,
            authorization=self._authorization,
            log=log,
            get_pending_signal=lambda: self.signal_handler.received_signal,
            show_progress=run.live.show_progress,
            record_deviation=deviate,
            add_note=run.notes.append,
            checks=DRILL_HEALTH_CHECKS,
            show_line=lambda said: narration.show_step(build_display_fields(said)),
        )
        narration = self.progress = DrillProgress(run.live, lambda: context.interrupt_message)
        return context

    def format_signal_response(self) -> str:
        """What a signal is answered while a drill is conducted."""
        if self._context is None:
            return "stopping at the next safe point"
        if (left := self._context.remaining_recovery_time) is None:
            return self._context.interrupt_message
        return f"undo in progress, at most {left:.0f} s left; it is not cut"

    def create_watch(self, gate_id: str) -> AvailabilityMonitor:
        """The availability sampler of this gate's drill."""
        run, client = self.run, self.run.client

        def make(sink: RecordSink, on_change: RecordSink) -> Sampler:
            context = client.get_api_ssl_context()
            return Sampler.from_cluster(
                run.cluster, client.bastion, context, sink=sink, on_change=on_change
            )

        def log(**fields: Any) -> None:
            run.write_log(LineKind.SAMPLE, gate=gate_id, **fields)
            if narration := self.progress:
                narration.record_api_change(fields)

        samples = SampleFile(run.ledger.folder, run.ledger.run, gate_id)
        return AvailabilityMonitor(make, samples, log, run.record_fact)

    def copy_file(
        self, *, source: str, path: str, size: int, target: str, folder: str, name: str
    ) -> None:
        """Copy a file between two hosts through this process, with live progress.

        Raises:
            InconclusiveError: it is not there whole.
        """
        run, limits = self.run, self.run.cluster.limits

        def progress(there: int, whole: int, seconds: float) -> None:
            if signal := self.signal_handler.received_signal:
                raise StopRequestedError(f"interrupted by {signal}; {name} is copied in part")
            run.live.show_progress(
                f"copied {there:,} of {whole:,} bytes of {name} in {seconds:.0f} s"
            )

        log = partial(run.log_step, "copy the snapshot", gate=run.current and run.current.gate.id)

        def before(command: HostCommand) -> None:
            log(state="sending", host=command.host, command=command.command)

        streamer = FileCopier(
            run.client.bastion,
            on_progress=progress,
            before_change=before,
            record_evidence=run.client.record_evidence,
        )
        copied = streamer.copy(
            FileCopy(
                source=source,
                path=path,
                size=size,
                target=target,
                folder=folder,
                name=name,
                timeout=limits.snapshot_copy,
                command_timeout=limits.command,
            )
        )
        log(
            state="done",
            sent=copied.sent_bytes,
            resumed=copied.resumed,
            aside=copied.backed_up_existing,
        )
        if copied.backed_up_existing:
            run.notes.append(
                f"{target}: another file {folder}/{name} was there; it is kept as {name}.~N~, "
                "N the highest number there"
            )
        run.live.clear()

    def release_lock(self) -> str | None:
        """Release the lock, if this run took it; what to tell when that fails."""
        if self._locks is None or not self._locks.locked:
            return None
        log = partial(self.run.log_step, "release the lock", host=self.run.cluster.bastion.name)
        log(state="sending")
        limits = self.run.cluster.limits
        try:
            # A link that was just lost may be back in a moment; a lock that stays is a nuisance.
            poll_until(
                self._locks.unlock,
                lambda _: True,
                within=limits.command,
                every=limits.vip_poll,
                description="the lock is released",
            )
        except (DrillRefusedError, InconclusiveError) as error:
            self._locks.locked = False
            log(state="failed", why=str(error))
            why = format_findings(map(summarize_finding, split_into_findings(error)))
            return f"the lock is still there, the next drill says how to release it: {why}"
        log(state="done")
        return None


def parse_window_seconds(window: str) -> float:
    """`45m`, `90s`, `2h` in seconds."""
    return float(window[:-1]) * {"s": 1, "m": 60, "h": 3600}[window[-1]]
