"""What a run needs beside reading: a named authorization, the lock, and a drill's surroundings."""

from __future__ import annotations

import platform
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.record import Kind
from rke2_acceptance.applylog.samples import SampleFile
from rke2_acceptance.asking.findings import message
from rke2_acceptance.asking.waits import eventually
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.availability.sampler import Sampler
from rke2_acceptance.drills.availability.watch import Watch
from rke2_acceptance.drills.context import DrillContext
from rke2_acceptance.drills.locks import Locks, Refused, Stopped
from rke2_acceptance.drills.notes import in_short, parts
from rke2_acceptance.drills.step import told
from rke2_acceptance.gates import Phase
from rke2_acceptance.inventory.verdicts import Undecided, Verdict
from rke2_acceptance.reach.copying import Copy
from rke2_acceptance.reach.stream import Streamer
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.changes.countdown import announcement, count_down
from rke2_acceptance.session.changes.health import HEALTH
from rke2_acceptance.session.outcomes import NotRun
from rke2_acceptance.session.output.narration import Narration
from rke2_acceptance.subjects.restore.snapshot.memory import Memory

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.asking.requests import HostCommand
    from rke2_acceptance.drills.availability.recorder import Sink
    from rke2_acceptance.gates import Gate
    from rke2_acceptance.session.commands.dry_run import Section
    from rke2_acceptance.session.interrupts import Interruptions
    from rke2_acceptance.session.run import Run


@dataclass
class Drilling:
    """The drills of one run.

    Attributes:
        name: the human named by `--authorize`, or None.
        scope: ids of the gates the authorization covers.
        window: seconds it lasts.
        plan: what the run will do; shown before its first change.
    """

    run: Run
    interruptions: Interruptions
    name: str | None
    scope: frozenset[str]
    window: float
    plan: Callable[[], Iterator[Section]]
    memory: Memory = field(default_factory=Memory)
    narration: Narration | None = None
    _given: Authorization | None = None
    _announced: bool = False
    _flags: Locks | None = field(default=None, repr=False)
    _context: DrillContext | None = field(default=None, repr=False)

    @property
    def flags(self) -> Locks:
        """Lock, STOP file and latch on the bastion."""
        if self._flags is None:
            run = self.run
            owner = {
                "name": self.name,
                "operator": run.operator,
                "run": run.ledger.run,
                "host": platform.node(),
                "at": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}",
                "gates": sorted(self.scope),
            }
            self._flags = Locks(run.cluster, run.asker, owner)
        return self._flags

    def means(self, gate: Gate) -> bool:
        """Whether somebody authorizes that gate's drill in this run."""
        return bool(self.name) and gate.id in self.scope

    def forbid_latched(self) -> None:
        """A latch comes before anything else that may stand in a drill's way.

        Raises:
            NotRun: BLOCKED, because it is set or cannot be read.
        """
        try:
            self.flags.forbid_unless_clear()
        except (Refused, Undecided) as reason:
            raise NotRun(Verdict.BLOCKED, str(reason)) from None

    def admit(self, gate: Gate) -> None:
        """Let an authorized gate run.

        Raises:
            NotRun: UNAUTHORIZED, with how to authorize it.
            Interrupted: somebody stopped the countdown before the first change.
        """
        if not self.name and gate.phase is Phase.F6 and self.run.counting.running:
            raise NotRun(Verdict.BLOCKED, "F6 is for a cluster without workers; this one has some")
        if not self.name:
            raise NotRun(Verdict.UNAUTHORIZED, "a drill needs a human's word: --authorize=NAME")
        if self._given is None:
            self._given = self._give(self.name)
        if why := self._given.covers(gate.id, self.run.identity):
            raise NotRun(Verdict.UNAUTHORIZED, why)
        if not self._announced:
            self._announced = True
            self._announce(self._given)

    def _announce(self, given: Authorization) -> None:
        """Before the first change to a real cluster, whoever watches may still stop it."""
        run = self.run
        if run.mode != "real" or not Terminal.attended:
            return
        for line in announcement(run.cluster, given, self.plan()):
            run.live.tell(line)
        count_down(run.live, run.cluster.name, run.cluster.limits.authorization_countdown)

    def _give(self, name: str) -> Authorization:
        """Record the authorization, for the cluster that answers, before any change.

        Raises:
            NotRun: UNAUTHORIZED, because nobody knows which cluster it would be for.
        """
        run = self.run
        if run.identity is None:
            why = run.no_identity or "there is no cluster yet"
            unknown = message([why], "nobody knows which cluster the authorization is for")
            raise NotRun(Verdict.UNAUTHORIZED, unknown)
        given = Authorization(
            name=name,
            scope=self.scope,
            at=datetime.now(UTC),
            window=self.window,
            cluster=run.identity,
            operator=run.operator,
        )
        if not run.write(Kind.AUTHORIZATION, **given.fields()):
            raise NotRun(Verdict.UNAUTHORIZED, "the apply log is broken, and cannot record it")
        run.anchor()
        return given

    def context(self, gate: str) -> DrillContext:
        """What the drill of this gate works with."""
        assert self._given is not None
        run = self.run

        def log(what: str, /, **fields: Any) -> bool:
            if written := run.step(what, gate=gate, **fields):
                narration.step(fields)
            return written

        def deviate(why: str) -> None:
            run.write(Kind.DEVIATION, gate=gate, deviation=why)
            run.record("deviation", why)

        context = self._context = DrillContext(
            cluster=run.cluster,
            run=run.ledger.run,
            gate=gate,
            asker=run.asker,
            forget=run.asker.forget,
            flags=self.flags,
            authorization=self._given,
            log=log,
            pending=lambda: self.interruptions.seen,
            say=run.live.say,
            deviate=deviate,
            note=run.notes.append,
            checks=HEALTH,
            show=lambda said: narration.step(told(said)),
        )
        narration = self.narration = Narration(run.live, lambda: context.on_interrupt)
        return context

    def answer(self) -> str:
        """What a signal is answered while a drill is conducted."""
        if self._context is None:
            return "stopping at the next safe point"
        if (left := self._context.left) is None:
            return self._context.on_interrupt
        return f"undo in progress, at most {left:.0f} s left; it is not cut"

    def watch(self, gate: str) -> Watch:
        """The availability sampler of this gate's drill."""
        run, asker = self.run, self.run.asker

        def make(sink: Sink, on_change: Sink) -> Sampler:
            context = asker.api_context()
            return Sampler.of(run.cluster, asker.bastion, context, sink=sink, on_change=on_change)

        def log(**fields: Any) -> None:
            run.write(Kind.SAMPLE, gate=gate, **fields)
            if narration := self.narration:
                narration.sample(fields)

        samples = SampleFile(run.ledger.folder, run.ledger.run, gate)
        return Watch(make, samples, log, run.record)

    def copy(
        self, *, source: str, path: str, size: int, target: str, folder: str, name: str
    ) -> None:
        """Copy a file between two hosts through this process, with live progress.

        Raises:
            Undecided: it is not there whole.
        """
        run, limits = self.run, self.run.cluster.limits

        def progress(there: int, whole: int, seconds: float) -> None:
            if signal := self.interruptions.seen:
                raise Stopped(f"interrupted by {signal}; {name} is copied in part")
            run.live.say(f"copied {there:,} of {whole:,} bytes of {name} in {seconds:.0f} s")

        log = partial(run.step, "copy the snapshot", gate=run.current and run.current.gate.id)

        def before(command: HostCommand) -> None:
            log(state="sending", host=command.host, command=command.command)

        streamer = Streamer(
            run.asker.bastion, progress=progress, before=before, note=run.asker.note
        )
        copied = streamer.copy(
            Copy(
                source=source,
                path=path,
                size=size,
                target=target,
                folder=folder,
                name=name,
                limit=limits.snapshot_copy,
                command_limit=limits.command,
            )
        )
        log(state="done", sent=copied.sent, resumed=copied.resumed, aside=copied.aside)
        if copied.aside:
            run.notes.append(
                f"{target}: another file {folder}/{name} was there; it is kept as {name}.~N~, "
                "N the highest number there"
            )
        run.live.clear()

    def end(self) -> str | None:
        """Release the lock, if this run took it; what to tell when that fails."""
        if self._flags is None or not self._flags.locked:
            return None
        log = partial(self.run.step, "release the lock", host=self.run.cluster.bastion.name)
        log(state="sending")
        limits = self.run.cluster.limits
        try:
            # A link that was just lost may be back in a moment; a lock that stays is a nuisance.
            eventually(
                self._flags.unlock,
                lambda _: True,
                within=limits.command,
                every=limits.vip_poll,
                what="the lock is released",
            )
        except (Refused, Undecided) as error:
            self._flags.locked = False
            log(state="failed", why=str(error))
            why = message(map(in_short, parts(error)))
            return f"the lock is still there, the next drill says how to release it: {why}"
        log(state="done")
        return None


def seconds_of(window: str) -> float:
    """`45m`, `90s`, `2h` in seconds."""
    return float(window[:-1]) * {"s": 1, "m": 60, "h": 3600}[window[-1]]
