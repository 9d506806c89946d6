"""The etcd restore drill (F6-3), and FREEZE, its response to any error after the reset began.

An error before the cluster reset is undone. Any error after it leads to a FREEZE: nothing is
started or killed, the latch blocks other drills, and the operator is told the state.
"""

import fnmatch
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Self

from rke2_acceptance.cluster.queries.assertions import get_error_message
from rke2_acceptance.cluster.queries.findings import Finding, Hint, check_all, format_findings
from rke2_acceptance.cluster.queries.host.machine import SERVER_DB_DIR, Machines
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.milestones import RESTORED
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    excerpt,
    parse_stdout,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.cluster.queries.runbook_limits import apply_limit
from rke2_acceptance.common.findings.verdicts import (
    CheckFailedError,
    InconclusiveError,
    is_check_failure,
)
from rke2_acceptance.components.control_plane.health import check_control_plane_health
from rke2_acceptance.components.control_plane.outage import (
    Ports,
    build_server_stop_steps,
    check_server_ports_closed,
)
from rke2_acceptance.components.control_plane.outage_coverage import has_floating_vip
from rke2_acceptance.components.etcd.etcd import Etcd, get_member_list
from rke2_acceptance.components.nodes.api import Api, check_api_ready
from rke2_acceptance.components.nodes.identity import Identity
from rke2_acceptance.components.nodes.journal import build_timestamp_command, parse_epoch_timestamp
from rke2_acceptance.components.restore_drill import verification
from rke2_acceptance.components.restore_drill.preflight import require_restore_preconditions
from rke2_acceptance.components.restore_drill.reset_step import ResetStep
from rke2_acceptance.components.restore_drill.seal import (
    SEAL_DIR,
    ServerSeal,
    format_manual_unseal_hint,
)
from rke2_acceptance.components.restore_drill.snapshot import Markers, verify_snapshot_copies
from rke2_acceptance.components.restore_drill.verification import (
    ContainerRuntime,
    check_runtime_matches_api,
)
from rke2_acceptance.components.vip.vip import Vip, check_vip_on_preferred_server
from rke2_acceptance.drills.health import require_healthy
from rke2_acceptance.drills.placeholders import EPOCH_PLACEHOLDER
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.drills.run_drill import prove_fault
from rke2_acceptance.drills.step import build_display_fields
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.host.machine import MachineIdentity
lazy from rke2_acceptance.components.restore_drill.snapshot import Snapshot
lazy from rke2_acceptance.drills.context import DrillContext
lazy from rke2_acceptance.drills.units import ServerServices

_FROZEN_HEADING = "FROZEN, touch nothing, do NOT retry"
_RECOVERY_HINT = Hint(
    "the runbook's recovery options (F6-3, 'Only documented, version-supported recovery', 1 to 4) "
    "are the lead's decision; a normal start can bring up an empty cluster that reports ok"
)

BEGIN_RESTORE_STEP = "begin the restore"
"""The step whose log line records each node's clock and restart count before the stop."""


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


class RestoreDrill:
    """The runbook's restore procedure, for a cluster that has only servers."""

    def __init__(
        self,
        context: DrillContext,
        snapshot: Snapshot,
        *,
        reset_within: float,
        first_start_within: float,
        rejoin_within: float,
    ) -> None:
        self.context = context
        self._reset_within = reset_within
        self._timeouts = {"api_port_open": first_start_within, "peer_rejoin": rejoin_within}
        self.snapshot = snapshot
        self.cluster, client = context.cluster, context.client
        self.etcd, self.hosts = Etcd(self.cluster, client), Machines(self.cluster, client)
        self.vip, self.api = Vip(self.cluster, client), Api(self.cluster, client)
        self.first_server, *self.peers = context.cluster.control_planes
        self.services: dict[str, ServerServices] = {}
        self.machines: dict[str, MachineIdentity] = {}
        self.old_member_names: frozenset[str] = frozenset()
        self.seal = ServerSeal(context)
        self.guarded_nodes: list[Node] = []

    def run(self) -> None:
        """Restore the snapshot and verify that the cluster has recovered.

        Raises:
            CheckFailedError: A check failed.
            InconclusiveError: A check could not be completed.
            DrillRefusedError: Another run holds the lock, a restore is open, or a server cannot
                be stopped safely. Nothing was changed.
            UndoFailedError: The reset did not run, but the cluster could not be brought back.
        """
        self.context.lock()
        self._run_preflight()
        self._record_initial_state()
        freeze = FreezeOnError(self.context, self.first_server)
        reset = ResetStep(self.context, self.first_server, self.snapshot.path, self._reset_within)
        undo = partial(self._undo_before_reset, freeze)
        with self.context.undo_on_error(undo, "anything fails before the reset"):
            self._stop_servers()
            freeze.latch()
            reset.announce()
        with freeze:
            freeze.remaining_steps = "the reset on cp01, its start, both peers one by one"
            refusal = reset.run()
        if refusal:
            undo(refusal)
            raise refusal
        self.context.is_irreversible = True
        with freeze:
            freeze.remaining_steps = f"start {self.first_server.name}, then both peers one by one"
            self._start_first_server()
            for number, peer in enumerate(self.peers, start=1):
                freeze.remaining_steps = (
                    f"rejoin {', '.join(node.name for node in self.peers[number - 1 :])}"
                )
                self._rejoin_peer(peer, number)
            freeze.remaining_steps = "check membership, pods, VIP and units"
            self._wait_for(self._check_cluster_recovered, "the restored cluster has recovered")
        self.context.log("health after", state="done")
        with self.context.recovering(self.cluster.limits.undo_outage, "the guard's removal"):
            self.seal.remove_guards(Recovery(self.context), self.guarded_nodes)
        freeze.unlatch()
        summary = f"{len(self.guarded_nodes)} servers have the restored data, undo timer removed"
        self.context.log(RESTORED, state="done", whole=summary)

    def _run_preflight(self) -> None:
        """Raise unless the cluster is healthy, all preconditions hold and both snapshots match."""
        self.context.require_no_restore_guard(*self.cluster.control_planes)
        require_healthy(self.context, self._check_health, "before", "the restore")
        require_restore_preconditions(self.context, self.snapshot)
        verify_snapshot_copies(self.context, self.snapshot)

    def _check_health(self) -> Findings:
        """Return a finding for each health problem of the control plane."""
        return check_control_plane_health(self.cluster, self.context.client)

    def _record_initial_state(self) -> None:
        """Record the units, machine IDs, etcd member names and clocks for later comparison."""
        for node in self.cluster.control_planes:
            self.services[node.name] = self.context.units.services.refresh(node)
            self.machines[node.name] = self.hosts.identity.refresh(node)
        membership = self.etcd.membership()
        self.old_member_names = frozenset(
            member.name
            for view in membership.views
            for member in getattr(view.member_list, "members", ())
        )
        self.context.require(self._check_member_names_known)
        self.context.measure_baseline(self.cluster.control_planes)
        clocks = {node.name: self._read_clock(node) for node in self.cluster.control_planes}
        self.context.log(
            BEGIN_RESTORE_STEP,
            state="ready",
            clocks=clocks,
            restarts={name: units.server.restarts or 0 for name, units in self.services.items()},
            members=sorted(self.old_member_names),
            machines={name: machine.machine_id for name, machine in self.machines.items()},
            authorization=self.context.authorization.name,
            expected=self._describe_expected_impact(),
            **build_display_fields(
                f"{len(clocks)} servers healthy, both copies of the snapshot intact"
            ),
        )

    def _check_member_names_known(self) -> Findings:
        """Raise without the members' old names, because new names are the proof of a reset."""
        if self.old_member_names:
            return ()
        observed = "no server listed etcd's members, so the restore was not started"
        raise InconclusiveError(Finding(observed, hint=Hint("check etcd's status (F6-1)")))

    def _describe_expected_impact(self) -> list[str]:
        """Return the lines that tell the operator what the etcd restore will disrupt."""
        until = f"{self.first_server.name} serves the snapshot"
        limit = self._reset_within
        return [
            f"no API from the first stop until {until}; the reset may take {limit:g} s",
            "nothing is undone once the reset has started: any error means FREEZE",
        ]

    def _read_clock(self, node: Node) -> int:
        """Return the node's current epoch time, from which its journal is read later."""
        request = build_timestamp_command(self.cluster, node.name)
        results = self.context.client.refresh([request])
        return self.context.or_placeholder(
            lambda: int(parse_stdout(require_success(results[request]), parse_epoch_timestamp)),
            EPOCH_PLACEHOLDER,
        )

    def _stop_servers(self) -> None:
        """Stop all servers, wait for their ports to close, and move the peers' databases aside.

        Timers on the nodes undo this if the suite cannot.
        """
        servers = self.cluster.control_planes
        steps = [step for node in servers for step in build_server_stop_steps(node, self.context)]
        for node in servers:
            self.seal.install_script(node)
            self.guarded_nodes.append(node)
            self.seal.arm_restart_timer(node)
        display_text = f"rke2-server on {', '.join(node.name for node in self.guarded_nodes)}"
        for step in steps:
            self.context.change(replace(self.seal.fence_step(step), display_text=display_text))
            display_text = ""
        prove_fault(self.context, self._wait_for_closed_ports, claimed=False)
        for peer in self.peers:
            self.context.require(partial(self._check_peer_can_be_sealed, peer))
            self.seal.seal_peer(peer)

    def _wait_for_closed_ports(self) -> str:
        """Wait until every server's API and etcd ports are closed, and return a summary."""
        ports, nodes = Ports(self.cluster, self.context.client), self.cluster.control_planes
        method = self.context.cluster.stop_method
        self.context.wait_until_passes(
            lambda: check_all(
                *(
                    (lambda node=node: check_server_ports_closed(ports.for_node(node), method))
                    for node in nodes
                )
            ),
            "the API and etcd ports of all three servers are closed",
            within=self.cluster.limits.server_stop,
        )
        return "2379 and 6443 of all three refuse connections, and nothing listens there"

    def _check_peer_can_be_sealed(self, peer: Node) -> Findings:
        """Query the peer again and return findings unless its database can be moved safely."""
        machine, services = (
            self.hosts.identity.refresh(peer),
            self.context.units.services.refresh(peer),
        )
        remnants = self.hosts.etcd_remnants.refresh(peer)
        return verification.check_safe_to_move_database(
            peer, self.machines[peer.name], machine, services, remnants
        )

    def _undo_before_reset(self, freeze: FreezeOnError, failure: BaseException | None) -> None:
        """Start all servers on their old databases, which are intact before the reset.

        Raises:
            UndoFailedError: A step of the undo failed.
        """
        context, limit = self.context, self.cluster.limits.undo_outage
        names = ", ".join(node.name for node in self.guarded_nodes)
        undo_failed = Finding(
            f"rke2-server may be stopped on {names or 'no node'}; there was no reset",
            where=names,
            hint=format_manual_unseal_hint(self.cluster, context.run),
        )
        recovery = Recovery(context, failure_message=undo_failed)
        with context.recovering(limit):
            self.seal.start_all_on_old_databases(recovery, self.guarded_nodes)
            if not recovery.errors:
                remove_guards = partial(self.seal.remove_guards, recovery, self.guarded_nodes)
                recovery.attempt(self._wait_until_healthy, remove_guards, freeze.unlatch)
            count = len(self.cluster.control_planes)
            summary = f"rke2-server runs on {count} of {count}"
            recovery.finish(failure, f"{summary}, the databases untouched, undo timer removed")

    def _wait_until_healthy(self) -> None:
        """Wait until all servers are healthy again, and log that they are."""
        self._wait_for(self._check_health, "all three servers are back", is_first_start=True)
        self.context.log("health after", state="done")

    def _start_first_server(self) -> None:
        """Start the restored server and wait until it serves the snapshot and holds the VIP."""
        self.seal.start_after_reset(self.first_server)
        self._wait_for(
            self._check_first_server_restored,
            f"{self.first_server.name} serves the snapshot",
            is_first_start=True,
        )

    def _check_first_server_restored(self) -> Findings:
        """Return findings about the markers, etcd member, cluster identity, VIP and API."""
        client, run = self.context.client, self.context.run
        markers = Markers(self.cluster, client)
        return check_all(
            lambda: verification.check_markers_restored(
                self.snapshot.marker_before,
                markers.marker(self.first_server, run, 1),
                markers.marker(self.first_server, run, 2),
            ),
            lambda: verification.check_single_new_member(
                self.etcd.membership(), self.first_server, self.old_member_names
            ),
            lambda: verification.check_same_cluster_identity(
                self.snapshot.cluster_identity,
                Identity(self.cluster, client).cluster_id(self.first_server),
            ),
            self._check_vip_holder,
            lambda: check_api_ready(self.api.readyz_through_vip()),
        )

    def _check_vip_holder(self) -> Findings:
        """Return findings unless the right server holds the VIP, or a load balancer serves it."""
        if not has_floating_vip(self.cluster):
            return ()
        return check_vip_on_preferred_server(self.vip.status(), self.cluster)

    def _rejoin_peer(self, peer: Node, number: int) -> None:
        """Start the peer without a database and wait until it is a voting etcd member."""
        verify_snapshot_copies(self.context, self.snapshot)
        self.seal.start_after_reset(peer)
        voters = [self.first_server, *self.peers[:number]]
        self._wait_for(
            lambda: verification.check_voting_members(
                self.etcd.membership(), self.first_server, voters
            ),
            f"{peer.name} is a voting etcd member",
        )

    def _check_cluster_recovered(self) -> Findings:
        """Return findings unless etcd, the VIP, the API, units and pods have all recovered.

        etcd must have three new voters in one cluster, the pods in the API must match those on the
        nodes, and the VIP, the units and the nodes must be as before.
        """
        client = self.context.client

        def check_units(node: Node) -> Findings:
            return verification.check_services_unchanged(
                node.name, self.services[node.name], self.context.units.services(node)
            )

        def check_pods(node: Node) -> Findings:
            running = ContainerRuntime(self.cluster, client).pod_sandboxes(node)
            return check_runtime_matches_api(
                node.name, running, Pods(self.cluster, client).via_kubectl()
            )

        nodes = self.cluster.control_planes
        return check_all(
            lambda: verification.check_members_rejoined(
                self.etcd.membership(), self.old_member_names, self.cluster
            ),
            self._check_vip_holder,
            lambda: check_api_ready(self.api.readyz_through_vip()),
            *(partial(check_units, node) for node in nodes),
            *(partial(check_pods, node) for node in nodes),
            self.context.check_nodes_returned,
        )

    def _wait_for(
        self, check: Callable[[], Findings], description: str, *, is_first_start: bool = False
    ) -> None:
        """Wait until the check passes, within the time limit for a first start or for a rejoin."""
        key = "api_port_open" if is_first_start else "peer_rejoin"
        within = apply_limit(key, self._timeouts[key])
        servers = self.cluster.control_planes
        self.context.wait_and_report(check, description, within=within, starting=servers)
