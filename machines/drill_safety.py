"""The `drill-safety` stage: drills spare etcd's leader, and never pass through an outage."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from machines import cluster, freeze, lab, suite, topology
from machines.commands import format_tail
from machines.container import Container
from machines.expectations import AUTHORIZE_OPTION
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.steps import Step

_SERVERS: Final = tuple(map(Container, topology.CONTROL_PLANES))
_FIREWALL_TABLE: Final = "closed_vip"
_FIREWALL_RULES: Final = f"""table inet {_FIREWALL_TABLE} {{
  chain input {{
    type filter hook input priority 0
    ip daddr {topology.VIP.ip} tcp dport {topology.API_PORT} drop
  }}
}}
"""
_SLEEP_SECONDS: Final = 20


def verify_drill_safety(reports: Path, step: Step) -> None:
    """Run the stage on three healthy servers whose read-only gates have passed in `reports`."""
    cases = {
        "C.6 spares etcd's leader": _spare_leader,
        "C.5 is FAIL if nftables hold the outage until the undo": _hold_outage,
        "C.5 is UNKNOWN if the workstation sleeps": _sleep_during_fault,
        "the first server's `lift` changes nothing on a peer": freeze.verify_wrong_terminal,
    }
    for number, (name, verify) in enumerate(cases.items(), start=1):
        with step(f"drill safety: {name}"):
            lab.wait_until_healthy()
            verify(shutil.copytree(reports, reports.with_name(f"drill-safety-{number}")))


def _run_drill(gate: str, verdict: str, reports: Path, *options: str, **env: str) -> str:
    """Run a drill and return its output. It must get this verdict, and its undo must succeed."""
    selection = (f"--gate={gate}", AUTHORIZE_OPTION, *options)
    result = suite.run_suite(selection, reports=reports, output=reports / "console.txt", **env)
    if result.verdicts.get(gate) != verdict or f"{gate}.undo" in result.verdicts:
        raise UnexpectedResultError(
            f"got {result.verdicts}, expected {verdict}\n{format_tail(result.output, 40)}"
        )
    return result.output


def _spare_leader(reports: Path) -> None:
    """Make the drill's first choice the leader, and require that etcd holds no election."""
    _, leader, follower = _SERVERS
    cluster.make_etcd_leader(leader)
    term = cluster.read_etcd_status(leader)["raftTerm"]
    suite.attest_unsupported_gates(reports, ("C.5",))
    output = _run_drill("C.6", "PASS", reports)
    require_texts(output, [f"the target is {follower.machine.name}"])
    require_texts(output, [f"the loss of etcd's leader ({leader.machine.name})"])
    if cluster.read_etcd_status(leader)["raftTerm"] != term:
        raise UnexpectedResultError("etcd held an election during the drill")


@contextmanager
def _drop_requests_to_vip(server: Container) -> Iterator[None]:
    """Make the API unreachable whenever this server holds the VIP."""
    server.check_output("nft", "-f", "-", stdin=_FIREWALL_RULES)
    try:
        yield
    finally:
        server.check_output("nft", "delete", "table", "inet", _FIREWALL_TABLE)


def _hold_outage(reports: Path) -> None:
    """Let the VIP move to a server that drops its requests, so only the undo ends the outage."""
    successor = _SERVERS[1]
    with _drop_requests_to_vip(successor):
        output = _run_drill("C.5", "FAIL", reports)
    require_texts(output, ["API unavailable", f"the VIP had moved to {successor.machine.name}"])


def _sleep_during_fault(reports: Path) -> None:
    """Suspend the suite for longer than the allowed outage, and hold its monotonic clock."""
    plugin = ("-p", "selftests.machines.sleeping")
    output = _run_drill("C.5", "UNKNOWN", reports, *plugin, SLEEP_SECONDS=str(_SLEEP_SECONDS))
    require_texts(output, ["the API could not be sampled"])
