"""Counts the round trips of `health --ssh` and of a health run with an inventory."""

import argparse
import re
from functools import partial
from typing import Final

import yaml

from bench.command import run_suite
from bench.figures import format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab

_MAX_ROUND_TRIPS: Final = 28
_USE_INVENTORY_LIMIT: Final = (
    "import rke2_acceptance.operations.discovery.discover as d; assert d._PARALLEL_COMMANDS; "
    "d._PARALLEL_COMMANDS = d.Limits().parallel_commands"
)
"""Makes discovery run no more commands at once than a run with an inventory does."""


def main() -> int:
    """Print the counts, and return 1 if `--ssh` needs too many on the smallest cluster."""
    parser = argparse.ArgumentParser(prog="python -m bench.discovery", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=3, help="counts to take the lowest of")
    options = parser.parse_args()
    counts = {nodes: _count_round_trips(nodes, options.rounds) for nodes in options.nodes}
    goal = f"health --ssh needs at most {_MAX_ROUND_TRIPS} round trips"
    return report_goals([goal] if counts[min(counts)] > _MAX_ROUND_TRIPS else [])


def _count_round_trips(nodes: int, rounds: int) -> int:
    """Print the round trips of whole runs, with their logins, and return those of `--ssh`."""
    with start_bench_lab(nodes, 0.0, "g") as (lab, relay):
        # A discovered cluster has the default limits, so the inventory gets them too.
        inventory = yaml.safe_load(lab.inventory.read_text("utf-8"))
        del inventory["limits"]
        lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
        # With a ProxyCommand, OpenSSH's own handshake would be counted instead of the suite's.
        config = lab.folder / "ssh_config_jump"
        text = lab.ssh_config.read_text("utf-8")
        config.write_text(re.sub(r"ProxyCommand .* ", "ProxyJump ", text), "utf-8")
        ssh = [f"--ssh={lab.cluster.first_control_plane.name}", f"--ssh-config={config}"]

        def count(target: list[str], repetitions: int, setup: str = "") -> int:
            reports = f"--reports={lab.folder / 'reports'}"
            run = partial(run_suite, ["health", *target, reports], setup=setup)
            return min(relay.count_round_trips(run) for _ in range(repetitions))

        with_inventory = count([f"--inventory={lab.inventory}"], rounds)
        with_ssh = count(ssh, rounds)
        # No goal depends on this count.
        at_same_limit = count(ssh, 1, _USE_INVENTORY_LIMIT)
    rows = [
        ("With an inventory", with_inventory),
        ("With `--ssh`", with_ssh),
        ("With `--ssh`, at the inventory's limit of concurrent commands", at_same_limit),
    ]
    print(format_markdown_table([f"Health run on {nodes} nodes", "Round trips"], rows))
    return with_ssh


if __name__ == "__main__":
    raise SystemExit(main())
