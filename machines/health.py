"""Runs `rke2-acceptance health` against the lab, and checks what it prints."""

import json
import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import yaml

from machines import cluster, commands, dirs, lab, network, tarballs, topology, workers
from machines.cilium.directory import get_cilium_dir
from machines.commands import format_tail
from machines.container import Container
from machines.suite import UnexpectedResultError
lazy from machines.topology import Machine

# The machines share the host's clock, disk and memory, and the lab cannot change their state.
WAIVED_FINDINGS: Final = ("H12.unsynchronized", "H9.fsync", "H9.commit")
_LIMIT_OVERRIDES: Final = {"disk_free_percent": 1, "memory_available_percent": 1}
_CLEARING_TIMEOUT_SECONDS: Final = 180.0
_CLEARING_POLL_SECONDS: Final = 15.0
_CARD_CODE_PATTERN: Final = re.compile(r"(?m)^(?:FAIL|UNKNOWN)  (\S+)")


def start_lab_for_health_runs() -> None:
    """Bring the lab to phase D unless it is further, and prepare it for the health checks."""
    is_routed = lab.get_current_phase() is topology.Phase.F
    lab.start_lab(topology.Phase.F if is_routed else topology.Phase.D)
    prepare_for_health_run()


def prepare_for_health_run() -> None:
    """Create what RKE2's controllers and a backup job would: charts, snapshots and copies."""
    if not tarballs.is_real_rke2():
        workers.apply_manifest("charts")
    take_snapshots()


def take_snapshots(servers: Sequence[Machine] = topology.CONTROL_PLANES) -> None:
    """Take and record a snapshot on each server, and copy it to the bastion.

    A roll needs a copy of the newest snapshot, and several may be taken in the same second.
    """
    bastion = Container(topology.BASTION)
    directory = f"/home/{topology.SSH_USER}/rke2-snapshots"
    bastion.check_output("install", "-d", f"--owner={topology.SSH_USER}", "-m", "0700", directory)
    for machine in servers:
        server = Container(machine)
        server.check_output("rke2", "etcd-snapshot", "save")
        listing = server.check_output("rke2", "etcd-snapshot", "ls", "-o", "json")
        if not tarballs.is_real_rke2():
            cluster.kubectl("apply", "--server-side", "-f", "-", stdin=listing)
        files = sorted(json.loads(listing)["items"], key=lambda f: f["status"]["creationTime"])
        newest = files[-1]["spec"]["location"].removeprefix("file://")
        copy = bastion.root / directory.lstrip("/") / Path(newest).name
        copy.write_bytes((server.root / newest.lstrip("/")).read_bytes())


def build_settings() -> dict[str, Any]:
    """Return the waivers and limits with which health tolerates a busy host."""
    expiry = (datetime.now(UTC) + timedelta(days=2)).date().isoformat()
    waiver = {"object": "*", "until": expiry, "who": "Machines Lab"}
    return {
        "health": {"accept": [{"check": code, **waiver} for code in WAIVED_FINDINGS]},
        "limits": dict(_LIMIT_OVERRIDES),
    }


def write_health_inventory(limits: Mapping[str, float] | None = None) -> Path:
    """Write a copy of the lab's inventory that tolerates a busy host, and return its path."""
    inventory = yaml.safe_load(lab.get_inventory_path().read_text())
    settings = build_settings()
    inventory["health"] = settings["health"]
    inventory["limits"] |= {**settings["limits"], **(limits or {})}
    path = lab.get_inventory_path().with_name("inventory-health.yaml")
    dirs.write_private_file(path, yaml.safe_dump(inventory))
    return path


def run_health_command(
    reports: Path, *options: str, limits: Mapping[str, float] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run every check that the lab supports. The output is saved beside the reports directory."""
    if not get_cilium_dir() or lab.LabState.load().real_pods:
        options = ("--skip-check=cilium,hubble", *options)
    result = commands.run_command(
        [
            *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
            *(str(Path(sys.executable).with_name("rke2-acceptance")), "health"),
            *(f"--inventory={write_health_inventory(limits)}", f"--reports={reports}"),
            *options,
        ],
        cwd=dirs.PROJECT_ROOT,
        timeout=300.0,
        check=False,
    )
    reports.with_suffix(".txt").write_text(result.stdout + result.stderr)
    return result


def require_health_passes(reports: Path) -> list[str]:
    """Return the ids of a run's warnings, or raise unless it exits 0 and finds nothing worse.

    Static pods restart while their cluster starts, so this waits until they are cleared.
    """
    deadline = time.monotonic() + _CLEARING_TIMEOUT_SECONDS
    result = run_health_command(reports, "--format=json")
    while _only_awaits_clearing(result.stdout) and time.monotonic() < deadline:
        time.sleep(_CLEARING_POLL_SECONDS)
        result = run_health_command(reports, "--format=json")
    if not result.stdout.startswith("{"):
        raise UnexpectedResultError(
            f"exit {result.returncode}, no JSON:\n{format_tail(result.stderr)}"
        )
    document = json.loads(result.stdout)
    problems = [
        f"{finding['id']}: {finding['message']} {finding['details']}"
        for finding in document["findings"]
        if finding["level"].upper() != "WARN"
    ]
    if result.returncode or problems or not document["checks"]:
        summary = f"exit {result.returncode}: {document['error'] or document['status']}"
        raise UnexpectedResultError("\n".join([summary, *problems]))
    return [finding["id"] for finding in document["findings"]]


def _only_awaits_clearing(output: str) -> bool:
    """Return whether health has failed, but only for Ready containers that are not cleared yet."""
    findings = json.loads(output)["findings"] if output.startswith("{") else []
    failures = [finding for finding in findings if finding["level"].upper() != "WARN"]
    return bool(failures) and all("is cleared at" in str(item["details"]) for item in failures)


def require_one_card(reports: Path, code: str, text: str) -> None:
    """Raise `UnexpectedResultError` unless the only failure has this code and this text."""
    result = run_health_command(reports)
    cards = _CARD_CODE_PATTERN.findall(result.stdout)
    if result.returncode != 1 or cards != [code] or text not in result.stdout:
        raise UnexpectedResultError(
            f"exit {result.returncode} with the failures {cards}, expected exit 1 and only {code} "
            f"with {text!r}\n{format_tail(result.stdout + result.stderr, 60)}"
        )
