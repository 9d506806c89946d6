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

from rke2_acceptance.components.restore.reset import NODE_STATE_DIR
from rke2_acceptance.drills.step import Step, build_display_fields
from rke2_acceptance.drills.undo import Undo
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host.machine import SERVER_DB_DIR
from rke2_acceptance.queries.milestones import GUARDING
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import require_success

if TYPE_CHECKING:
    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.drills.recovery import Recovery
    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.queries.findings import Findings

SEAL_DIR: Final = f"{NODE_STATE_DIR}/seal"
SEAL_SCRIPT: Final = f"{SEAL_DIR}/seal.sh"
REFUSED_STATUSES: Final = frozenset({75, 77})
_STATE_FILE_NAME: Final = re.compile(
    r"^(?:db\.)?(?:spare|sealed|reset|restored)-[\w-]+$", re.MULTILINE | re.ASCII
)


def build_seal_command(subcommand: str, run: str, *arguments: object) -> str:
    """One step of the protocol, to be run as root."""
    return " ".join(["/bin/sh", SEAL_SCRIPT, subcommand, run, *map(str, arguments)])


def format_manual_unseal_hint(cluster: Cluster, run: str) -> str:
    """How a human starts all three again when there was no reset."""
    return (
        f"on {cluster.first_control_plane.name}: `sudo {build_seal_command('free', run)}`\n"
        "only if that ends with 0: the same on the other control planes"
    )


@dataclass(frozen=True, slots=True)
class ServerSeal:
    """The steps of the context's run."""

    context: DrillContext

    def list_state_files(self, node: Node) -> list[str]:
        """What restores have left on a node."""
        listing = (
            f"sudo -n sh -c '[ ! -d {SEAL_DIR} ] || ls -1 {SEAL_DIR} {Path(SERVER_DB_DIR).parent}'"
        )
        request = HostCommand(node.name, listing, self.context.cluster.limits.command)
        return _STATE_FILE_NAME.findall(self.context.read_stdout(request))

    def check_no_unfinished_restore(self, node: Node) -> Findings:
        """No earlier restore is unfinished there."""
        return tuple(
            Finding(
                f"{mark} is left of a restore that did not end",
                where=node.name,
                hint=f"if the cluster is whole, on {node.name}: "
                f"sudo {build_seal_command('end', mark.partition('-')[2])}",
            )
            for mark in self.list_state_files(node)
            if not mark.startswith("spare-")
        )

    def arm_restart_timer(self, node: Node) -> None:
        """Guard its server, open the run there, and see the timer armed."""
        context, cluster = self.context, self.context.cluster
        context.change(self._build_step("open the run", node, "open"))
        after = cluster.limits.undo_outage
        late = build_seal_command("late", context.run, cluster.first_control_plane.address)
        effect = "starts rke2-server"
        timer = Undo(node, late, effect, after, context.run, context.gate, cluster.limits.command)
        last = node == cluster.control_planes[-1]
        said = "unless the reset began, every server starts by itself" if last else ""
        # It may well fire during a long restore, and must not stop that one's steps.
        context.arm(replace(timer, retry_interval=after / 20, stops_steps=False), said)

    def install_script(self, node: Node) -> None:
        """Put the script there; it stays, so that a command that comes late is refused by it."""
        context, text = self.context, Path(__file__).with_suffix(".sh").read_bytes()
        # A link that breaks looks like the end of the input.
        writing = (
            f"umask 077; mkdir -p {SEAL_DIR} && cat > {SEAL_SCRIPT}.new && sha256sum "
            f"{SEAL_SCRIPT}.new | "
            f"grep -q ^{hashlib.sha256(text).hexdigest()[:16]} && mv -T {SEAL_SCRIPT}.new "
            f"{SEAL_SCRIPT}"
        )
        limit = context.cluster.limits.command
        request = HostCommand(node.name, f"sudo -n sh -c '{writing}'", limit, stdin=text)
        about = {"host": node.name, "command": request.command}
        context.require_change_allowed()
        context.announce(GUARDING, **about)
        answers = context.client.refresh([request])
        context.or_placeholder(lambda: require_success(answers[request]), None)
        context.log(GUARDING, state="done", **about)

    def fence_step(self, step: Step) -> Step:
        """The same change, refused by its node once the run is over there."""
        return replace(
            step, argv=build_seal_command("do", self.context.run, ceil(step.timeout), step.argv)
        )

    def seal_peer(self, peer: Node) -> None:
        """Its server cannot start any more, and its database is aside."""
        self.context.change(self._build_step("seal the old database", peer, "seal"))

    def start_after_reset(self, node: Node) -> None:
        """After the reset: let its server start."""
        self.context.change(
            replace(self._build_step("start rke2-server", node, "lift"), display_text=None)
        )

    def start_on_old_database(self, node: Node, *, reset_sent: bool = False) -> None:
        """Start it on its old database; the first control plane refuses once a reset began."""
        step = self._build_step("start rke2-server as it was", node, "free", *["sent"] * reset_sent)
        # No unit of its own: it may be sent twice, and its exit status says why it was refused.
        request = HostCommand(node.name, f"sudo -n {step.argv}", step.timeout)
        about = {"host": node.name, "command": request.command}
        self.context.log(step.title, state="sending", **about)
        answers = self.context.client.refresh([request])
        self.context.clear_cache()
        try:
            self.context.or_placeholder(lambda: require_success(answers[request]), None)
        except InconclusiveError as error:
            self.context.log(step.title, state="failed", why=str(error), **about)
            raise
        about |= build_display_fields(f"rke2-server on {node.name}, on its old database", "START")
        self.context.log(step.title, state="done", **about)

    def start_all_on_old_databases(self, recovery: Recovery, nodes: list[Node]) -> None:
        """Those that answer come first: two of three are a quorum."""
        waiting = list(nodes)
        for node in nodes:
            with suppress(InconclusiveError):
                self.start_on_old_database(node)
                waiting.remove(node)
        for node in waiting:
            recovery.attempt(
                partial(
                    recovery.retry_after_reconnect, node, partial(self.start_on_old_database, node)
                )
            )

    def remove_guards(self, recovery: Recovery, nodes: list[Node]) -> None:
        """All is whole: timers, marks and guard go, those of the first control plane last."""
        for node in reversed(nodes):
            recovery.change_all([self._build_step("remove the guard", node, "end")])
            recovery.remove_step_units(node)

    def _build_step(self, title: str, node: Node, subcommand: str, *arguments: str) -> Step:
        limit = self.context.cluster.limits.server_stop
        return Step(
            title,
            node,
            build_seal_command(subcommand, self.context.run, *arguments),
            limit,
            display_text="",
        )
