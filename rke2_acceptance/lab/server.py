"""One running lab: its folder, its world, its SSH port."""

import json
import math
import os
import re
import secrets
import shutil
import threading
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from rke2_acceptance.lab import build, inventory
from rke2_acceptance.lab.api.tls_server import ApiTlsServer
from rke2_acceptance.lab.command_log import CommandLog
from rke2_acceptance.lab.components.preconditions import workstation
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.model.world import SSH_PORT, World
from rke2_acceptance.lab.scenario import Scenario
from rke2_acceptance.lab.ssh.servers import SshServers

# Folders of labs that ended are evidence; so many of them are kept.
_MAX_RETAINED_RUNS = 20


@dataclass(frozen=True, slots=True)
class LabSettings:
    """How a lab was asked for; without a `phase` it is as far as the last one of these reports."""

    reports: Path
    scenarios: tuple[Scenario, ...] = ()
    nodes: int = 6
    phase: Phase | None = None
    rtt: float = 0.0


class Lab:
    """The embedded lab as a server, with a `run_directory` of its own. Use `start`, then `stop`."""

    def __init__(self, settings: LabSettings) -> None:
        self.settings = settings
        self.state_directory = settings.reports / ".lab"
        self.state_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.state_directory.chmod(0o700)
        self.seed = Seed.load_or_create(self.state_directory)
        self.layout = Layout.from_node_count(settings.nodes)
        self.run_directory = self._create_run_directory()
        self._fixed_phase = next(
            (one.phase for one in settings.scenarios if one.phase), settings.phase
        )
        self.world = self._build_world(self._fixed_phase or self._read_applied_phase())
        self.port = 0
        self._ssh_servers: SshServers | None = None

    async def start(self) -> Path:
        """Listen and write the inventory; its path."""
        log = CommandLog(self.run_directory / "commands.jsonl")
        front = ApiTlsServer(self, log, self.run_directory)
        self._ssh_servers = SshServers(self, log, front, self.settings.rtt)
        self._activate_world(self.world)
        self.port = await self._ssh_servers.listen()
        path = self._write_workstation_files(self.port)
        # aiohttp takes as long to import as everything else; nobody needs it to connect.
        threading.Thread(target=front.preload_aiohttp, daemon=True).start()
        return path

    def write_inventory_only(self) -> Path:
        """Write the inventory of a lab that is not started: nothing listens on its port."""
        path = self._write_workstation_files(SSH_PORT)
        (self.run_directory / "pid").unlink()
        return path

    def _write_workstation_files(self, port: int) -> Path:
        scenarios, rtt = self.settings.scenarios, self.settings.rtt
        files = (file for scenario in scenarios for file in scenario.files)
        workstation.create_workstation(self.run_directory, self.world, port, files)
        return inventory.write_inventory_files(
            self.world, self.run_directory, port, has_scenario=bool(scenarios), rtt=rtt
        )

    async def stop(self) -> None:
        """Drop all connections. The folder stays: it is evidence."""
        self.world.timeline.close()
        if self._ssh_servers is not None:
            await self._ssh_servers.close()
        with suppress(OSError):
            (self.run_directory / "pid").unlink()

    def apply_phase(self, phase: Phase, *, persist: bool = True) -> None:
        """Play the operator: bring the cluster to that phase, if it is not further already.

        A scenario or an option that names a phase beats the selection.
        """
        if self._fixed_phase is not None:
            return
        applied = self._read_applied_phase()
        if phase.position > applied.position:
            if persist:
                self._write_state_file("applied", phase.value)
            applied = phase
        if {applied, self.world.phase} == {Phase.C, Phase.F6}:
            # F6 applies nothing: what C left, a lock or a stopped unit too, is what it finds.
            self.world.phase = applied
        elif applied is not self.world.phase:
            world = self._build_world(applied)
            world.bastion.files.copy_missing_from(self.world.bastion.files, layout.SSH_USER_HOME)
            self._activate_world(world)

    def reset_world(self) -> None:
        """Begin anew in the same phase, as after everything was brought back by hand."""
        self._activate_world(self._build_world(self.world.phase))

    def _activate_world(self, world: World) -> None:
        self.world.timeline.close()
        self.world = world
        if self._ssh_servers is not None:
            world.log = self._ssh_servers.log
            world.start()
            world.timeline.watch(self._ssh_servers.update_open_connections)

    def _build_world(self, phase: Phase) -> World:
        world = build.build_world(self.seed, self.layout, phase)
        for scenario in self.settings.scenarios:
            scenario.apply(world)
        if not self.settings.scenarios:
            # What a scenario has made of the cluster is over with its run.
            self._restore_manual_secrets(world)
        return world

    def _restore_manual_secrets(self, world: World) -> None:
        """Awaited Secrets that the operator made by hand stay made, from one run to the next."""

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

    def _read_applied_phase(self) -> Phase:
        try:
            return Phase.from_name((self.state_directory / "applied").read_text(encoding="utf-8"))
        except (OSError, ValueError):
            return Phase.ZERO

    def _write_state_file(self, name: str, line: str) -> None:
        inventory.write_private_file(self.run_directory / name, line + "\n").replace(
            self.state_directory / name
        )

    def _create_run_directory(self) -> Path:
        runs = self.state_directory / "runs"
        runs.mkdir(mode=0o700, exist_ok=True)
        for ended in sorted(each for each in runs.iterdir() if not _is_lab_running(each))[
            :-_MAX_RETAINED_RUNS
        ]:
            shutil.rmtree(ended, ignore_errors=True)
        folder = runs / f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{os.getpid()}-{secrets.token_hex(3)}"
        folder.mkdir(mode=0o700)
        inventory.write_private_file(folder / "pid", f"{os.getpid()}\n")
        return folder


def _is_lab_running(folder: Path) -> bool:
    try:
        os.kill(int((folder / "pid").read_text(encoding="utf-8")), 0)
    except (OSError, ValueError):
        return False
    return True


def parse_rtt_seconds(text: str) -> float:
    """Seconds of `10ms`, `0.5s` or a bare number of milliseconds; at most ten seconds."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)(ms|s|)", text)
    seconds = float(match[1]) * (1.0 if match[2] == "s" else 0.001) if match else math.inf
    if seconds > 10:
        raise ValueError(f"`{text}` is not a round-trip time such as 10ms")
    return seconds
