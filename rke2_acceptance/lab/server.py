"""A running lab, with its directory, its world and its SSH port."""

import json
import math
import os
import re
import secrets
import shutil
import textwrap
import threading
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from rke2_acceptance.cluster.inventory.cluster import Cluster
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.common.messages.text import quote_argument
from rke2_acceptance.common.workstation.installation import LAB_HOLDER_FILE
from rke2_acceptance.lab import build, inventory
from rke2_acceptance.lab.api.port import ApiPort
from rke2_acceptance.lab.api.tls_server import ApiTlsServer
from rke2_acceptance.lab.command_log import CommandLog
from rke2_acceptance.lab.components.argocd import login
from rke2_acceptance.lab.components.preconditions import workstation
from rke2_acceptance.lab.components.rolls import control, persistence
from rke2_acceptance.lab.components.rolls.history import History
from rke2_acceptance.lab.components.rolls.registry import StepRequest
from rke2_acceptance.lab.limits import choose_limits
from rke2_acceptance.lab.model.layout import Layout, build_layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.model.world import SSH_PORT, World
from rke2_acceptance.lab.replaced_settings import describe_replaced_settings
from rke2_acceptance.lab.scenario import Scenario
from rke2_acceptance.lab.ssh.client_files import KUBECONFIG_FILE
from rke2_acceptance.lab.ssh.servers import SshServers
from rke2_acceptance.procedures.rolls.state import Roll

# How many directories of finished labs are kept as evidence.
_MAX_RETAINED_RUNS = 20
_CEPH_APPLIED_FILE = "ceph-applied"


@dataclass(frozen=True, slots=True)
class LabSettings:
    """The options of a lab. Without a `phase`, it resumes at the last one applied in `reports`.

    Without a `cluster` it simulates the runbook's, with this many `nodes`.
    """

    reports: Path
    scenarios: tuple[Scenario, ...] = ()
    nodes: int = 6
    phase: Phase | None = None
    rtt: float = 0.0
    cluster: Cluster | None = None


class Lab:
    """The embedded lab as a server, with a `run_directory` of its own. Use `start`, then `stop`."""

    def __init__(self, settings: LabSettings) -> None:
        self.settings = settings
        cluster = settings.cluster
        self.layout = build_layout(cluster) if cluster else Layout.from_node_count(settings.nodes)
        # Each simulated cluster has its own identity and its own progress in the runbook.
        self.state_directory = settings.reports / f".{self.layout.name}"
        self.state_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.state_directory.chmod(0o700)
        # The directory has private keys, and the reports may be handed over through Git.
        with suppress(FileExistsError):
            ignore_file = self.state_directory / ".gitignore"
            ignore_file.touch(mode=0o600, exist_ok=False)
            ignore_file.write_text("*\n", encoding="utf-8")
        self.seed = Seed.load_or_create(self.state_directory)
        self._rolls_directory = self.state_directory / "rolls"
        # An operator updates the inventory after an upgrade, and so does the lab.
        self.layout = persistence.update_layout_version(self.layout, History(self._rolls_directory))
        self.run_directory = self._create_run_directory()
        self._fixed_phase = next(
            (scenario.phase for scenario in settings.scenarios if scenario.phase), settings.phase
        )
        if not self.layout.has(Part.RUNBOOK_SITE):
            # The cluster has never had the runbook's bring-up, so it is always complete.
            self._fixed_phase = Phase.G
        self.world = self._build_world(self._fixed_phase or self.read_applied_phase())
        self.port = 0
        self._applied_scenarios = list(settings.scenarios)
        self._ssh_servers: SshServers | None = None
        self._api_port: ApiPort | None = None

    async def start(self) -> Path:
        """Start listening, write the inventory, and return the inventory's path."""
        log = CommandLog(self.run_directory / "commands.jsonl")
        api_server = ApiTlsServer(self, log, self.run_directory)
        self._ssh_servers = SshServers(self, log, api_server, self.settings.rtt)
        self._activate_world(self.world)
        self.port = await self._ssh_servers.listen()
        path = self._write_workstation_files(self.port)
        self._api_port = ApiPort(self, api_server)
        kubeconfig = self._api_port.listen()
        inventory.write_private_file(self.run_directory / KUBECONFIG_FILE, kubeconfig)
        # Import aiohttp in the background: it is slow to import and SSH does not need it.
        threading.Thread(target=api_server.preload_aiohttp, daemon=True).start()
        return path

    def share_log_holder(self) -> None:
        """Offer the file in which runs note who has the apply log. It outlasts this process."""
        shared = self.state_directory / LAB_HOLDER_FILE
        # Not every file system has hard links, and a rehearsal works without this file.
        with suppress(OSError):
            shared.touch(mode=0o600)
            (self.run_directory / LAB_HOLDER_FILE).hardlink_to(shared)

    def write_inventory_only(self) -> Path:
        """Write the inventory without starting the lab, and return its path."""
        path = self._write_workstation_files(SSH_PORT)
        (self.run_directory / "pid").unlink()
        return path

    def _write_workstation_files(self, port: int) -> Path:
        """Write the workstation's files and the inventory, and return the inventory's path."""
        scenarios = self.settings.scenarios
        files = (file for scenario in scenarios for file in scenario.files)
        world = self.world
        directory = self.run_directory
        if self.layout.has(Part.RUNBOOK_SITE):
            workstation.create_workstation(directory, world, port, files)
        has_faults = any(scenario.has_faults for scenario in scenarios)
        limits = choose_limits(world, has_faults=has_faults, rtt=self.settings.rtt)
        return inventory.write_inventory_files(
            world, self.settings.cluster, directory, port, limits
        )

    async def stop(self) -> None:
        """Close all connections. The run directory is kept as evidence."""
        self.world.timeline.close()
        if self._api_port is not None:
            self._api_port.close()
        if self._ssh_servers is not None:
            await self._ssh_servers.close()
        with suppress(OSError):
            (self.run_directory / "pid").unlink()

    def apply_phase(self, phase: Phase, *, persist: bool = True) -> None:
        """Advance the cluster to this phase as an operator would, unless it is already further.

        If a scenario or an option has fixed the phase, only a postponed phase F is applied.
        """
        if phase is Phase.F and self._is_ceph_postponed():
            self._write_state_file(_CEPH_APPLIED_FILE, phase.value)
            self._rebuild_keeping_files(self.world.phase)
        if phase is Phase.G:
            login.log_in_after_refusal(self.world.gitops)
        if self._fixed_phase is not None:
            return
        applied = self.read_applied_phase()
        if phase.position > applied.position:
            if persist:
                self._write_state_file("applied", phase.value)
            elif applied is Phase.ZERO:
                # The log now knows the cluster's CA. Without it, the cluster would look wiped.
                self._write_state_file("applied", Phase.B.value)
            applied = phase
        if {applied, self.world.phase} == {Phase.C, Phase.F6}:
            # F6 installs nothing, so it keeps the state of phase C, including locks and stopped
            # units.
            self.world.phase = applied
        elif applied is not self.world.phase:
            self._rebuild_keeping_files(applied)

    def _is_ceph_postponed(self) -> bool:
        """Return whether a scenario has postponed phase F, and no run has applied it since."""
        return (
            any(scenario.postpones_ceph for scenario in self.settings.scenarios)
            and not (self.state_directory / _CEPH_APPLIED_FILE).exists()
            and not self.read_applied_phase().has_reached(Phase.F)
        )

    def _list_fault_scenarios(self) -> list[Scenario]:
        """Return the scenarios whose changes last only for this run."""
        return [scenario for scenario in self.settings.scenarios if not scenario.is_healthy]

    async def start_roll_step(
        self, step: str, roll: Roll, node: str | None = None, *, authorized: bool = False
    ) -> None:
        """Do what an operator would have done by the time that this step of the roll starts."""

        def restore_faults() -> None:
            if self._list_fault_scenarios():
                self._rebuild_keeping_files(self.world.phase)

        self.apply_phase(Phase.G, persist=False)
        await control.prepare_step(self, roll, StepRequest(step, node, authorized), restore_faults)

    def _rebuild_keeping_files(self, phase: Phase) -> None:
        """Replace the simulated cluster, but keep what the suite wrote on the admin host."""
        world, old_files = self._build_world(phase), self.world.bastion.files
        if shared := self.world.bastion.shared_directory:
            # The new world loads these files itself, and another lab may have changed them.
            old_files.remove(shared.path)
        for directory in (self.layout.admin_host.home, "/var/lib/rke2-acceptance"):
            world.bastion.files.copy_missing_from(old_files, directory)
        self._activate_world(world)

    def apply_scenario(self, scenario: Scenario) -> None:
        """Inject a scenario's faults into the running cluster, and update the SSH files."""
        scenario.apply(self.world)
        self._applied_scenarios.append(scenario)
        self.world.timeline.notify_watchers()
        inventory.write_host_files(self.world, self.run_directory, self.port)

    def list_notes(self, lab_inventory: Path) -> list[str]:
        """Return notes on what the lab's inventory has in place of the simulated one's settings."""
        source = self.settings.cluster
        if source is None:
            return []
        is_upgraded = self.layout.rke2_version != build_layout(source).rke2_version
        notes = describe_replaced_settings(source, lab_inventory, is_upgraded=is_upgraded)
        return [
            textwrap.fill(note, 80, subsequent_indent="     ", break_on_hyphens=False)
            for note in notes
        ]

    def list_warnings(self) -> list[str]:
        """Return a warning for each reply of a scenario that has not answered any command."""
        return [
            f"lab: warning: {reply.location} never matched a command, so it had no effect. "
            f"Compare it with the commands in {self.run_directory / 'commands.jsonl'}"
            for scenario in self._applied_scenarios
            for reply in scenario.replies
            if not reply.use_count
        ]

    def reset_world(self) -> None:
        """Rebuild the simulated cluster in its current phase, as if it was repaired by hand."""
        self._activate_world(self._build_world(self.world.phase))

    def _activate_world(self, world: World) -> None:
        """Stop the current simulated cluster and replace it with the given one."""
        self.world.timeline.close()
        self.world = world
        if self._ssh_servers is not None:
            world.log = self._ssh_servers.log
            world.start()
            world.timeline.watch(self._ssh_servers.update_open_connections)

    def _build_world(self, phase: Phase) -> World:
        """Build the simulated cluster at the given runbook phase, with its history and faults."""
        if self._is_ceph_postponed():
            world = build.build_world_before_ceph(self.seed, self.layout, phase)
        else:
            world = build.build_world(self.seed, self.layout, phase)
        for scenario in self.settings.scenarios:
            if scenario.is_healthy:
                scenario.apply(world)
        if len(self.layout.nodes) == 1 and not self.layout.bastion:
            world.rolls.workstation_snapshots = self.run_directory / "snapshots"
        persistence.replay_history(world, History(self._rolls_directory))
        for scenario in self._list_fault_scenarios():
            scenario.apply(world)
        login.restore_login(world.gitops, self.state_directory)
        persistence.start_recording(world, self._rolls_directory)
        if not self._list_fault_scenarios():
            # Changes made under a scenario do not persist beyond its run.
            self._restore_manual_secrets(world)
        return world

    def _restore_manual_secrets(self, world: World) -> None:
        """Restore the Secrets that the operator created in earlier runs, and record new ones."""

        def made() -> dict[str, str]:
            with suppress(OSError, ValueError):
                return dict(json.loads((self.state_directory / "made.json").read_bytes()))
            return {}

        def note(namespace: str, name: str, moment: str) -> None:
            self._write_state_file(
                "made.json", json.dumps(made() | {f"{namespace}/{name}": moment})
            )

        for key, moment in made().items():
            if secret := world.storage.pending_secrets.pop(key.partition("/")[::2], None):
                secret["metadata"]["creationTimestamp"] = moment
                world.objects.put(secret)
        world.storage.on_secret_created = note

    def read_applied_phase(self) -> Phase:
        """Return the last applied runbook phase from the state file, or phase 0 by default."""
        try:
            return Phase.from_name((self.state_directory / "applied").read_text(encoding="utf-8"))
        except OSError, ValueError:
            return Phase.ZERO

    def _write_state_file(self, name: str, line: str) -> None:
        """Atomically replace a file in the state directory with a single line."""
        inventory.write_private_file(self.run_directory / name, line + "\n").replace(
            self.state_directory / name
        )

    def _create_run_directory(self) -> Path:
        """Create this lab's run directory, and remove the oldest ones of finished labs."""
        runs = self.state_directory / "runs"
        runs.mkdir(mode=0o700, exist_ok=True)
        for ended in sorted(
            directory for directory in runs.iterdir() if not _is_lab_running(directory)
        )[:-_MAX_RETAINED_RUNS]:
            shutil.rmtree(ended, ignore_errors=True)
        run_directory = (
            runs / f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{os.getpid()}-{secrets.token_hex(3)}"
        )
        run_directory.mkdir(mode=0o700)
        inventory.write_private_file(run_directory / "pid", f"{os.getpid()}\n")
        return run_directory


def _is_lab_running(run_directory: Path) -> bool:
    """Return whether the process in the run directory's PID file is still running."""
    try:
        os.kill(int((run_directory / "pid").read_text(encoding="utf-8")), 0)
    except OSError, ValueError:
        return False
    return True


def parse_rtt_seconds(text: str) -> float:
    """Convert `10ms`, `0.5s` or a number of milliseconds to seconds, up to ten seconds."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)(ms|s|)", text)
    seconds = float(match[1]) * (1.0 if match[2] == "s" else 0.001) if match else math.inf
    if seconds > 10:
        raise ValueError(f"{quote_argument(text)} is not a round-trip time such as 10ms")
    return seconds
