"""`--write-inventory`, which saves a discovered cluster. It runs no gate and writes no log."""

import shlex
from collections.abc import Iterable
from pathlib import Path

lazy import pytest

from rke2_acceptance.cluster.inventory.loader import InventoryError
from rke2_acceptance.cluster.queries.findings import Finding, get_hint_label
from rke2_acceptance.common.messages.text import format_count
from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.operations.discovery import storage
from rke2_acceptance.operations.discovery.draft import build_draft
from rke2_acceptance.records.applylog.inventory_note import note_inventory
from rke2_acceptance.records.report.layout import wrap_text
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize_output
from rke2_acceptance.session.shared_client import get_shared_client
from rke2_acceptance.session.state import CLIENT, CLUSTER
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster


def run_init_command(config: pytest.Config) -> bool:
    """Write the inventory, and return whether it describes the whole cluster."""
    cluster = config.stash[CLUSTER]
    path = Path(config.option.write_inventory).expanduser()
    if cluster.discovery_errors:
        print_problems(config, cluster.discovery_errors)
        if cluster.api_was_down:
            _write_draft(config, path)
        else:
            _print_line(config, f"{path} was not written.")
        return False
    live = LiveLine()
    try:
        cluster, problems = storage.verify_nodes(cluster, get_shared_client(config, live))
    finally:
        live.clear()
    print_problems(config, filter(None, (cluster.endpoint_error, *problems.values())))
    try:
        storage.write_inventory(cluster, problems, path)
    except (InventoryError, OSError) as error:
        for line in [*str(error).splitlines(), f"{path} was not written."]:
            _print_line(config, line)
        return False
    note_inventory(Path(config.option.reports) / cluster.name, path)
    for line in wrap_text("", f"Wrote {path}: {_describe(cluster)}."):
        _print_line(config, line)
    if problems:
        count = format_count(len(problems), "node")
        _print_line(config, f"{count} could not be verified; see the comments in the file.")
    target = _format_target(cluster, path)
    _print_line(config, f"Read it, and then run: {COMMAND_NAME} health {target}")
    return not (problems or cluster.endpoint_error)


def _write_draft(config: pytest.Config, path: Path) -> None:
    """Write what is known about a cluster whose API is down, and say how to go on."""
    cluster = config.stash[CLUSTER]
    live = LiveLine()
    try:
        draft = build_draft(cluster, get_shared_client(config, live))
        storage.create_inventory_file(draft.render(), path)
    except (InventoryError, OSError) as error:
        lines = [*str(error).splitlines(), f"{path} was not written."]
    else:
        target = _format_target(cluster, path)
        lines = [
            f"Wrote {path} as a draft, which may lack parts that only the API shows:",
            *draft.describe(path),
            "Make sure that these are your nodes, and that none is missing.",
            f"To find out why the API is down, run: {COMMAND_NAME} health {target}",
            f"To restore the cluster, run: {COMMAND_NAME} restore before {target}",
        ]
    finally:
        live.clear()
    for line in lines:
        _print_line(config, line)


def _format_target(cluster: Cluster, path: Path) -> str:
    """Return the options with which a command uses the new inventory."""
    return f"{'--lab --lab-' if cluster.rehearsal else '--'}inventory={shlex.quote(str(path))}"


def _describe(cluster: Cluster) -> str:
    """Return the size, the CNI, the parts and the endpoint of the cluster in one line."""
    endpoint = cluster.network.endpoint
    facts = [
        format_count(len(cluster.control_planes), "server"),
        format_count(len(cluster.workers), "agent"),
        f"CNI {cluster.network.cni}",
        *sorted(part.value for part in cluster.parts if part.value != cluster.network.cni),
        f"API at {endpoint}" if endpoint else "no shared API endpoint",
    ]
    return ", ".join(facts)


def print_problems(config: pytest.Config, problems: Iterable[str]) -> None:
    """Print each problem with its details and its advice, and then all unknown host keys."""
    for problem in map(Finding, dict.fromkeys(problems)):
        headline = ", ".join(filter(None, (problem.observed, problem.expected)))
        _print_line(config, f"UNKNOWN  {headline}")
        advice = f"{get_hint_label(problem.hint)}: {problem.hint}" if problem.hint else ""
        for line in (*problem.details, *advice.splitlines()):
            _print_line(config, f"         {line}")
    for line in config.stash[CLIENT].bastion.describe_unknown_host_keys():
        _print_line(config, line)


def _print_line(config: pytest.Config, line: str) -> None:
    """Print a line that may contain text from a host."""
    config.pluginmanager.getplugin("terminalreporter").write_line(sanitize_output(line))
