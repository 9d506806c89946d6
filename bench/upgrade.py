"""Measures the cost of `upgrade node` and the logins of `upgrade next`, on 6 and on 100 nodes."""

import argparse
import json
from typing import Final, NamedTuple

import yaml

from bench.command import Seconds, run_suite
from bench.figures import format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab
lazy from bench.lab_testbed import BenchLab
lazy from bench.relay import RelayProcess

# The node's own health checks take three rounds of commands, each of which opens an SSH channel.
# A host's first command with sudo goes alone, so that a refusal cannot lock the account.
_MAX_ROUND_TRIPS: Final = 27
_MAX_COST_RATIO: Final = 3.0
_MAX_LOGIN_RATIO: Final = 2
_TARGET: Final = "v1.36.4+rke2r1"
_LIMITS: Final = {"roll_settle": 0.001, "roll_node": 120, "roll_recovery": 120, "roll_poll": 0.5}
"""The settling time is left out of the goal. The limits that are not named have their defaults."""


class Cost(NamedTuple):
    """What one whole command needs, including its logins and its reports."""

    round_trips: int
    cpu_seconds: float


def main() -> int:
    """Print the costs, and return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.upgrade", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 100], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=2, help="counts to take the lowest of")
    options = parser.parse_args()
    sizes = {}
    logins = {}
    for nodes in sorted(options.nodes):
        sizes[nodes], logins[nodes] = _measure_cluster(nodes, options.rounds)
    rows = [
        (f"{role} of {nodes} nodes", cost.round_trips, f"{cost.cpu_seconds:.1f} s")
        for nodes, by_role in sizes.items()
        for role, cost in by_role.items()
    ]
    print(format_markdown_table(["`upgrade node` on", "Round trips", "CPU time"], rows))
    print(format_markdown_table(["Nodes", "Hosts that `upgrade next` logs in to"], logins.items()))
    costs = list(sizes.values())
    missed = []
    if any(cost.round_trips > _MAX_ROUND_TRIPS for by_role in costs for cost in by_role.values()):
        missed.append(f"upgrade node takes at most {_MAX_ROUND_TRIPS} round trips")
    if any(
        large > _MAX_COST_RATIO * small
        for role, smallest in costs[0].items()
        for small, large in zip(smallest, costs[-1][role], strict=True)
    ):
        missed.append(f"the largest cluster costs at most {_MAX_COST_RATIO:g} times the smallest")
    if logins[max(logins)] > _MAX_LOGIN_RATIO * logins[min(logins)]:
        missed.append(f"upgrade next logs in to at most {_MAX_LOGIN_RATIO} times as many hosts")
    return report_goals(missed)


def _measure_cluster(nodes: int, rounds: int) -> tuple[dict[str, Cost], int]:
    """Upgrade the servers and one agent, and reserve another agent.

    Return the costs of the last server and the first agent, and the most logins of any `next`.
    """
    costs = {}
    logins = []
    with start_bench_lab(nodes, 0.0, "g") as (lab, relay):
        assert lab.control is not None
        inventory = yaml.safe_load(lab.inventory.read_text("utf-8")) | {"limits": _LIMITS}
        lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
        lab.control({"snapshot": "before-upgrade"})
        _run_step(lab, "before", f"--to={_TARGET}")
        servers = lab.cluster.control_planes
        agent = lab.cluster.workers[0]
        roles = {servers[-1].name: "a server", agent.name: "an agent"}
        for node in (*servers, agent):
            logins.append(_count_hosts(lab, "next", node.name))
            lab.control({"upgrade": node.name, "version": _TARGET})
            # This run waits for the node, so that the measured ones find it ready.
            _run_step(lab, "node", node.name)
            if role := roles.get(node.name):
                costs[role] = _measure_node(lab, relay, node.name, rounds)
        logins.append(_count_hosts(lab, "next"))
    return costs, max(logins)


def _count_hosts(lab: BenchLab, *arguments: str) -> int:
    """Run a step, and return on how many of the lab's hosts it ran a command."""
    with (lab.folder / "commands.jsonl").open(encoding="utf-8") as log:
        log.read()
        _run_step(lab, *arguments)
        return len({json.loads(line)["host"] for line in log})


def _measure_node(lab: BenchLab, relay: RelayProcess, name: str, rounds: int) -> Cost:
    """Return the lowest of several measurements, because load on the machine only raises them."""
    cpu_seconds = []

    def run() -> None:
        cpu_seconds.append(_run_step(lab, "node", name).cpu)

    round_trips = [relay.count_round_trips(run) for _ in range(rounds)]
    return Cost(min(round_trips), min(cpu_seconds))


def _run_step(lab: BenchLab, *arguments: str) -> Seconds:
    """Run a step of the upgrade in a new process, and exit with its output unless it passes."""
    target = [f"--inventory={lab.inventory}", f"--reports={lab.folder / 'reports'}"]
    return run_suite(["upgrade", *arguments, *target])


if __name__ == "__main__":
    raise SystemExit(main())
