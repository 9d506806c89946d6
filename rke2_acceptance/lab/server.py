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
from rke2_acceptance.lab.api.front import ApiFront
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed
from rke2_acceptance.lab.model.world import SSH_PORT, World
from rke2_acceptance.lab.scenario import Scenario
from rke2_acceptance.lab.shell.commands import CommandLog
from rke2_acceptance.lab.ssh.hosts import Fleet
from rke2_acceptance.lab.subjects.preconditions import controller

# Folders of labs that ended are evidence; so many of them are kept.
_KEPT_RUNS = 20


@dataclass(frozen=True, slots=True)
class Settings:
    """How a lab was asked for; without a `phase` it is as far as the last one of these reports."""

    reports: Path
    scenarios: tuple[Scenario, ...] = ()
    nodes: int = 6
    phase: Phase | None = None
    rtt: float = 0.0


class Lab:
    """The embedded lab as a server, with a `folder` of its own. Use `start`, then `stop`."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.home = settings.reports / ".lab"
        self.home.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.home.chmod(0o700)
        self.seed = Seed.kept_in(self.home)
        self.layout = Layout.of(settings.nodes)
        self.folder = self._own_folder()
        self._fixed = next((one.phase for one in settings.scenarios if one.phase), settings.phase)
        self.world = self._world(self._fixed or self._applied())
        self.port = 0
        self._fleet: Fleet | None = None

    async def start(self) -> Path:
        """Listen and write the inventory; its path."""
        log = CommandLog(self.folder / "commands.jsonl")
        front = ApiFront(self, log, self.folder)
        self._fleet = Fleet(self, log, front, self.settings.rtt)
        self._enter(self.world)
        self.port = await self._fleet.listen()
        path = self._write(self.port)
        # aiohttp takes as long to import as everything else; nobody needs it to connect.
        threading.Thread(target=front.warm_up, daemon=True).start()
        return path

    def describe(self) -> Path:
        """Write the inventory of a lab that is not started: nothing listens on its port."""
        path = self._write(SSH_PORT)
        (self.folder / "pid").unlink()
        return path

    def _write(self, port: int) -> Path:
        scenarios, rtt = self.settings.scenarios, self.settings.rtt
        files = (file for scenario in scenarios for file in scenario.files)
        controller.lay_out(self.folder, self.world, port, files)
        return inventory.write(self.world, self.folder, port, scenario=bool(scenarios), rtt=rtt)

    async def stop(self) -> None:
        """Drop all connections. The folder stays: it is evidence."""
        self.world.timeline.close()
        if self._fleet is not None:
            await self._fleet.close()
        with suppress(OSError):
            (self.folder / "pid").unlink()

    def apply(self, phase: Phase, *, lasting: bool = True) -> None:
        """Play the operator: bring the cluster to that phase, if it is not further already.

        A scenario or an option that names a phase beats the selection.
        """
        if self._fixed is not None:
            return
        applied = self._applied()
        if phase.position > applied.position:
            if lasting:
                self._remember("applied", phase.value)
            applied = phase
        if {applied, self.world.phase} == {Phase.C, Phase.F6}:
            # F6 applies nothing: what C left, a lock or a stopped unit too, is what it finds.
            self.world.phase = applied
        elif applied is not self.world.phase:
            world = self._world(applied)
            world.bastion.files.take_over(self.world.bastion.files, layout.HOME)
            self._enter(world)

    def renew(self) -> None:
        """Begin anew in the same phase, as after everything was brought back by hand."""
        self._enter(self._world(self.world.phase))

    def _enter(self, world: World) -> None:
        self.world.timeline.close()
        self.world = world
        if self._fleet is not None:
            world.log = self._fleet.log
            world.begin()
            world.timeline.watch(self._fleet.follow)

    def _world(self, phase: Phase) -> World:
        world = build.world(self.seed, self.layout, phase)
        for scenario in self.settings.scenarios:
            scenario.change(world)
        if not self.settings.scenarios:
            # What a scenario has made of the cluster is over with its run.
            self._recall_secrets(world)
        return world

    def _recall_secrets(self, world: World) -> None:
        """Awaited Secrets that the operator made by hand stay made, from one run to the next."""

        def made() -> dict[str, str]:
            with suppress(OSError, ValueError):
                return dict(json.loads((self.home / "made.json").read_bytes()))
            return {}

        def note(namespace: str, name: str, moment: str) -> None:
            self._remember("made.json", json.dumps(made() | {f"{namespace}/{name}": moment}))

        for key, moment in made().items():
            if secret := world.storage.awaited.pop(key.partition("/")[::2], None):
                secret["metadata"]["creationTimestamp"] = moment
                world.objects.put(secret)
        world.storage.note = note

    def _applied(self) -> Phase:
        try:
            return Phase.named((self.home / "applied").read_text(encoding="utf-8"))
        except (OSError, ValueError):
            return Phase.ZERO

    def _remember(self, name: str, line: str) -> None:
        inventory.private(self.folder / name, line + "\n").replace(self.home / name)

    def _own_folder(self) -> Path:
        runs = self.home / "runs"
        runs.mkdir(mode=0o700, exist_ok=True)
        for ended in sorted(each for each in runs.iterdir() if not _alive(each))[:-_KEPT_RUNS]:
            shutil.rmtree(ended, ignore_errors=True)
        folder = runs / f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-{os.getpid()}-{secrets.token_hex(3)}"
        folder.mkdir(mode=0o700)
        inventory.private(folder / "pid", f"{os.getpid()}\n")
        return folder


def _alive(folder: Path) -> bool:
    try:
        os.kill(int((folder / "pid").read_text(encoding="utf-8")), 0)
    except (OSError, ValueError):
        return False
    return True


def milliseconds(text: str) -> float:
    """Seconds of `10ms`, `0.5s` or a bare number of milliseconds; at most ten seconds."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)(ms|s|)", text)
    seconds = float(match[1]) * (1.0 if match[2] == "s" else 0.001) if match else math.inf
    if seconds > 10:
        raise ValueError(f"`{text}` is not a round-trip time such as 10ms")
    return seconds
