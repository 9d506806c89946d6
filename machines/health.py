"""Runs `rke2-acceptance health` against the lab, and checks what it prints."""

from __future__ import annotations

import json
import re
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

import yaml

from machines import cluster, commands, dirs, lab, network, plan, workers
from machines.commands import tail
from machines.container import Container
from machines.suite import UnexpectedError

if TYPE_CHECKING:
    import subprocess

_SKIPPED: Final = frozenset({"cilium", "hubble"})
# The machines share the host's clock, disk and memory, and the lab cannot change their state.
_WAIVED: Final = ("H12.unsynchronized", "H9.fsync", "H9.commit")
_LIMITS: Final = {"disk_free_percent": 1, "memory_available_percent": 1}
_CARD: Final = re.compile(r"(?m)^(?:FAIL|UNKNOWN)  (\S+)")


def prepare() -> None:
    """Create what RKE2's controllers and a backup job would: charts, snapshots and one copy."""
    workers.apply("charts")
    for machine in plan.CONTROL_PLANES:
        server = Container(machine)
        server.do("rke2", "etcd-snapshot", "save")
        listing = server.do("rke2", "etcd-snapshot", "ls", "-o", "json")
        cluster.kubectl("apply", "--server-side", "-f", "-", stdin=listing)
    newest = json.loads(listing)["items"][-1]["spec"]["location"].removeprefix("file://")
    bastion, directory = Container(plan.BASTION), f"/home/{plan.SSH_USER}/rke2-snapshots"
    bastion.do("install", "-d", f"--owner={plan.SSH_USER}", "-m", "0700", directory)
    copy = bastion.root / directory.lstrip("/") / Path(newest).name
    copy.write_bytes((server.root / newest.lstrip("/")).read_bytes())


def _write_inventory() -> Path:
    """Write a copy of the lab's inventory that tolerates a busy host, and return its path."""
    inventory = yaml.safe_load(lab.inventory_path().read_text())
    until = (datetime.now(UTC) + timedelta(days=2)).date().isoformat()
    waiver = {"object": "*", "until": until, "who": "Machines Lab"}
    inventory["health"] = {"accept": [{"check": code, **waiver} for code in _WAIVED]}
    inventory["limits"] |= _LIMITS
    path = lab.inventory_path().with_name("inventory-health.yaml")
    dirs.write_private(path, yaml.safe_dump(inventory))
    return path


def run(reports: Path, *options: str) -> subprocess.CompletedProcess[str]:
    """Run every check that needs no Cilium. The output is saved beside the reports directory."""
    result = commands.run(
        [
            *network.enter(network.CONTROLLER),
            *(str(Path(sys.executable).with_name("rke2-acceptance")), "health"),
            *(f"--inventory={_write_inventory()}", f"--reports={reports}"),
            *(f"--skip-check={','.join(sorted(_SKIPPED))}", *options),
        ],
        cwd=dirs.CHECKOUT,
        limit=300.0,
        check=False,
    )
    reports.with_suffix(".txt").write_text(result.stdout + result.stderr)
    return result


def require_green(reports: Path) -> None:
    """Raise `UnexpectedError` unless the run exits with 0 and has at most warnings."""
    result = run(reports, "--format=json")
    if not result.stdout.startswith("{"):
        raise UnexpectedError(f"exit {result.returncode}, no JSON:\n{tail(result.stderr)}")
    document = json.loads(result.stdout)
    problems = [
        f"{finding['id']}: {finding['message']} {finding['details']}"
        for finding in document["findings"]
        if finding["level"].upper() != "WARN"
    ]
    if result.returncode or problems or not document["checks"]:
        summary = f"exit {result.returncode}: {document['error'] or document['status']}"
        raise UnexpectedError("\n".join([summary, *problems]))


def require_one_card(reports: Path, code: str, text: str) -> None:
    """Raise `UnexpectedError` unless the only red card has this code and contains this text."""
    result = run(reports)
    cards = _CARD.findall(result.stdout)
    if result.returncode != 1 or cards != [code] or text not in result.stdout:
        raise UnexpectedError(
            f"exit {result.returncode} with the cards {cards}, expected exit 1 and only {code} "
            f"with {text!r}\n{tail(result.stdout + result.stderr, 60)}"
        )
