"""The protocol that protects the servers while they are stopped for a restore.

It prevents both a split into two clusters and servers that stay down unnoticed. To seal a peer is
to move its database aside and block its server from starting. The guard is the systemd drop-in that
enforces this. See ADR 0014 and `seal.sh`.
"""

import hashlib
import re
import shlex
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from math import ceil
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.host.machine import SERVER_DB_DIR
from rke2_acceptance.cluster.queries.milestones import GUARDING
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_success
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.restore_guard import SEAL_DIR as SEAL_DIR  # noqa: PLC0414
from rke2_acceptance.components.restore_drill.reset import read_reset_functions
from rke2_acceptance.drills.step import Step, build_display_fields
from rke2_acceptance.drills.undo import Undo
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.drills.recovery import Recovery

RESTORE_GATE: Final = "F6-3"
"""The gate whose id is in the names of the units that `seal.sh` removes."""
SEAL_SCRIPT: Final = f"{SEAL_DIR}/seal.sh"
REFUSED_STATUSES: Final = frozenset({75, 77})
_STATE_FILE_NAME: Final = re.compile(
    r"^(?:db\.)?(?:spare|sealed|reset|restored)-[\w-]+$", re.MULTILINE | re.ASCII
)


def build_seal_command(subcommand: str, run: str, *arguments: object) -> str:
    """Return the command line for one subcommand of `seal.sh`, to be run as root."""
    return " ".join(["/bin/sh", SEAL_SCRIPT, subcommand, run, *map(str, arguments)])


def format_printed_command(subcommand: str, run: str, node: Node) -> str:
    """Return a command for an operator to paste, which every other node refuses.

    A script that release 0.8.0 or older has installed ignores the node's name.
    """
    sudo = "sudo " if node.login.sudo else ""
    return sudo + build_seal_command(subcommand, run, shlex.quote(node.name))


def format_manual_unseal_hint(cluster: Cluster, run: str) -> Fix:
    """Return the instructions for starting all servers by hand if the reset never began."""
    first = cluster.first_control_plane
    return Fix(
        f"on {first.name}: `{format_printed_command('free', run, first)}`\n"
        "only if that exits 0: run the same on the other servers, each with its own name at the end"
    )


@dataclass(frozen=True, slots=True)
class ServerSeal:
    """The steps of `seal.sh` for the run of one drill context."""

    context: DrillContext

    def list_state_files(self, node: Node) -> list[str]:
        """Return the names of the marks and sealed databases that restores left on the node."""
        listing = (
            f"sudo -n sh -c '[ ! -d {SEAL_DIR} ] || ls -1 {SEAL_DIR} {Path(SERVER_DB_DIR).parent}'"
        )
        request = HostCommand(node.name, listing, self.context.cluster.limits.command)
        return _STATE_FILE_NAME.findall(self.context.read_stdout(request))

    def check_no_unfinished_restore(self, node: Node) -> Findings:
        """Return a finding for each file that an unfinished restore left on the node."""
        return tuple(
            Finding(
                f"{mark} was left by an unfinished restore",
                where=node.name,
                hint=Fix(
                    f"if the cluster is healthy, on {node.name}: "
                    f"{format_printed_command('end', mark.partition('-')[2], node)}"
                ),
            )
            for mark in self.list_state_files(node)
            if not mark.startswith("spare-")
        )

    def arm_restart_timer(self, node: Node) -> None:
        """Install the guard, open the run on the node, and arm the timer that starts its server."""
        context, cluster = self.context, self.context.cluster
        context.change(self._build_step("open the run", node, "open"))
        delay = cluster.limits.undo_outage
        command = build_seal_command("late", context.run, cluster.first_control_plane.address)
        effect = "starts rke2-server"
        timer = Undo(
            node, command, effect, delay, context.run, context.gate, cluster.limits.command
        )
        is_last = node == cluster.control_planes[-1]
        message = "unless the reset began, every server starts by itself" if is_last else ""
        # The timer may fire during a long restore, and must not stop the steps of that restore.
        context.arm(replace(timer, retry_interval=delay / 20, stops_steps=False), message)

    def install_script(self, node: Node) -> None:
        """Upload `seal.sh` to the node.

        It is never removed, so that it can refuse late commands.
        """
        context = self.context
        # The script is told its node's name, because the hostname may differ or not be unique.
        header = f"NODE={shlex.quote(node.name)}\n{read_reset_functions()}"
        script = header.encode() + Path(__file__).with_suffix(".sh").read_bytes()
        # The checksum is needed because a dropped connection looks like the end of the input.
        upload = (
            f"umask 077; mkdir -p {SEAL_DIR} && cat > {SEAL_SCRIPT}.new && sha256sum "
            f"{SEAL_SCRIPT}.new | "
            f"grep -q ^{hashlib.sha256(script).hexdigest()[:16]} && mv -T {SEAL_SCRIPT}.new "
            f"{SEAL_SCRIPT}"
        )
        limit = context.cluster.limits.command
        request = HostCommand(node.name, f"sudo -n sh -c '{upload}'", limit, stdin=script)
        log_fields = {"host": node.name, "command": request.command}
        context.require_change_allowed()
        context.announce(GUARDING, **log_fields)
        results = context.client.refresh([request])
        context.or_placeholder(lambda: require_success(results[request]), None)
        context.log(GUARDING, state="done", **log_fields)

    def fence_step(self, step: Step) -> Step:
        """Return the step wrapped so that its node refuses it once the run is closed there."""
        return replace(
            step, argv=build_seal_command("do", self.context.run, ceil(step.timeout), step.argv)
        )

    def seal_peer(self, peer: Node) -> None:
        """Block the peer's server from starting and move its database aside."""
        self.context.change(self._build_step("seal the old database", peer, "seal"))

    def start_after_reset(self, node: Node) -> None:
        """Lift the node's seal after the reset and start its server."""
        self.context.change(
            replace(self._build_step("start rke2-server", node, "lift"), display_text=None)
        )

    def start_on_old_database(self, node: Node, *, reset_sent: bool = False) -> None:
        """Start the server on its old database. The first server refuses once a reset has begun."""
        step = self._build_step("start rke2-server as it was", node, "free", *["sent"] * reset_sent)
        # This needs no transient unit: it is safe to repeat, and its exit status explains a
        # refusal.
        request = HostCommand(node.name, f"sudo -n {step.argv}", step.timeout)
        log_fields = {"host": node.name, "command": request.command}
        self.context.log(step.title, state="sending", **log_fields)
        results = self.context.client.refresh([request])
        self.context.clear_cache()
        try:
            self.context.or_placeholder(lambda: require_success(results[request]), None)
        except InconclusiveError as error:
            self.context.log(step.title, state="failed", why=str(error), **log_fields)
            raise
        log_fields |= build_display_fields(
            f"rke2-server on {node.name}, on its old database", "START"
        )
        self.context.log(step.title, state="done", **log_fields)

    def start_all_on_old_databases(self, recovery: Recovery, nodes: list[Node]) -> None:
        """Start all servers on their old databases, the reachable ones first.

        Two of three servers are enough for a quorum, so none waits for an unreachable one.
        """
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
        """Remove the timers, marks and guards after recovery, from the first server last."""
        for node in reversed(nodes):
            recovery.change_all([self._build_step("remove the guard", node, "end")])
            recovery.remove_step_units(node)

    def _build_step(self, title: str, node: Node, subcommand: str, *arguments: str) -> Step:
        """Build a step that runs `seal.sh`, which guards stopped servers during a restore."""
        limit = self.context.cluster.limits.server_stop
        return Step(
            title,
            node,
            build_seal_command(subcommand, self.context.run, *arguments),
            limit,
            display_text="",
        )
