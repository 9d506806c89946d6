"""Three servers stopped for a restore: never two clusters, never silence (ADR 0014, `seal.sh`)."""

from __future__ import annotations

import hashlib
import re
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from math import ceil
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.answers import succeeded
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host.machine import DB
from rke2_acceptance.asking.milestones import GUARDING
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.drills.step import Step, told
from rke2_acceptance.drills.undo import Undo
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.restore.reset import FOLDER

if TYPE_CHECKING:
    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.drills.recovery import Recovery
    from rke2_acceptance.inventory.cluster import Cluster, Node

MARKS: Final = f"{FOLDER}/seal"
SCRIPT: Final = f"{MARKS}/seal.sh"
REFUSED: Final = frozenset({75, 77})
_MARK: Final = re.compile(
    r"^(?:db\.)?(?:spare|sealed|reset|restored)-[\w-]+$", re.MULTILINE | re.ASCII
)


def command(verb: str, run: str, *more: object) -> str:
    """One step of the protocol, to be run as root."""
    return " ".join(["/bin/sh", SCRIPT, verb, run, *map(str, more)])


def by_hand(cluster: Cluster, run: str) -> str:
    """How a human starts all three again when there was no reset."""
    return (
        f"on {cluster.first_control_plane.name}: `sudo {command('free', run)}`\n"
        "only if that ends with 0: the same on the other control planes"
    )


@dataclass(frozen=True, slots=True)
class Seal:
    """The steps of the context's run."""

    context: DrillContext

    def marks(self, node: Node) -> list[str]:
        """What restores have left on a node."""
        listing = f"sudo -n sh -c '[ ! -d {MARKS} ] || ls -1 {MARKS} {Path(DB).parent}'"
        request = HostCommand(node.name, listing, self.context.cluster.limits.command)
        return _MARK.findall(self.context.output(request))

    def unsealed(self, node: Node) -> Findings:
        """No earlier restore is unfinished there."""
        return tuple(
            Finding(
                f"{mark} is left of a restore that did not end",
                where=node.name,
                look=f"if the cluster is whole, on {node.name}: "
                f"sudo {command('end', mark.partition('-')[2])}",
            )
            for mark in self.marks(node)
            if not mark.startswith("spare-")
        )

    def arm(self, node: Node) -> None:
        """Guard its server, open the run there, and see the timer armed."""
        context, cluster = self.context, self.context.cluster
        context.change(self._step("open the run", node, "open"))
        after = cluster.limits.undo_outage
        late = command("late", context.run, cluster.first_control_plane.address)
        effect = "starts rke2-server"
        timer = Undo(node, late, effect, after, context.run, context.gate, cluster.limits.command)
        last = node == cluster.control_planes[-1]
        said = "unless the reset began, every server starts by itself" if last else ""
        # It may well fire during a long restore, and must not stop that one's steps.
        context.arm(replace(timer, again=after / 20, stops_steps=False), said)

    def install(self, node: Node) -> None:
        """Put the script there; it stays, so that a command that comes late is refused by it."""
        context, text = self.context, Path(__file__).with_suffix(".sh").read_bytes()
        # A link that breaks looks like the end of the input.
        writing = (
            f"umask 077; mkdir -p {MARKS} && cat > {SCRIPT}.new && sha256sum {SCRIPT}.new | "
            f"grep -q ^{hashlib.sha256(text).hexdigest()[:16]} && mv -T {SCRIPT}.new {SCRIPT}"
        )
        limit = context.cluster.limits.command
        request = HostCommand(node.name, f"sudo -n sh -c '{writing}'", limit, stdin=text)
        about = {"host": node.name, "command": request.command}
        context.may_change()
        context.announce(GUARDING, **about)
        answers = context.asker.refresh([request])
        context.learn(lambda: succeeded(answers[request]), None)
        context.log(GUARDING, state="done", **about)

    def fenced(self, step: Step) -> Step:
        """The same change, refused by its node once the run is over there."""
        return replace(step, argv=command("do", self.context.run, ceil(step.limit), step.argv))

    def seal(self, peer: Node) -> None:
        """Its server cannot start any more, and its database is aside."""
        self.context.change(self._step("seal the old database", peer, "seal"))

    def lift(self, node: Node) -> None:
        """After the reset: let its server start."""
        self.context.change(replace(self._step("start rke2-server", node, "lift"), said=None))

    def free(self, node: Node, *, sent: bool = False) -> None:
        """Start it on its old database; the first control plane refuses once a reset began."""
        step = self._step("start rke2-server as it was", node, "free", *["sent"] * sent)
        # No unit of its own: it may be sent twice, and its exit status says why it was refused.
        request = HostCommand(node.name, f"sudo -n {step.argv}", step.limit)
        about = {"host": node.name, "command": request.command}
        self.context.log(step.title, state="sending", **about)
        answers = self.context.asker.refresh([request])
        self.context.forget()
        try:
            self.context.learn(lambda: succeeded(answers[request]), None)
        except Undecided as error:
            self.context.log(step.title, state="failed", why=str(error), **about)
            raise
        about |= told(f"rke2-server on {node.name}, on its old database", "START")
        self.context.log(step.title, state="done", **about)

    def free_all(self, recovery: Recovery, nodes: list[Node]) -> None:
        """Those that answer come first: two of three are a quorum."""
        waiting = list(nodes)
        for node in nodes:
            with suppress(Undecided):
                self.free(node)
                waiting.remove(node)
        for node in waiting:
            recovery.attempt(partial(recovery.insist, node, partial(self.free, node)))

    def end(self, recovery: Recovery, nodes: list[Node]) -> None:
        """All is whole: timers, marks and guard go, those of the first control plane last."""
        for node in reversed(nodes):
            recovery.change_all([self._step("remove the guard", node, "end")])
            recovery.settle(node)

    def _step(self, title: str, node: Node, verb: str, *more: str) -> Step:
        limit = self.context.cluster.limits.server_stop
        return Step(title, node, command(verb, self.context.run, *more), limit, said="")
