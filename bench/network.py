"""Counts the round trips of a whole network test on a small and on a large cluster."""

import argparse
from functools import partial
from typing import Final

import yaml

from bench.command import run_suite
from bench.figures import format_markdown_table, report_goals
from bench.lab_testbed import start_bench_lab

_MAX_RATIO: Final = 3.0
# The relay holds back every response until the lab has worked through all requests of a round.
_TIMEOUTS: Final = (
    "connect",
    "command",
    "kubectl",
    "network_pod_ready",
    "network_accept",
    "trial_removal",
    "trial_lives",
)
_TIMEOUT_SECONDS: Final = 300


def main() -> int:
    """Print the counts, and return 1 if they grow too fast with the cluster."""
    parser = argparse.ArgumentParser(prog="python -m bench.network", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6, 100], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=2, help="counts to take the lowest of")
    options = parser.parse_args()
    counts = {nodes: _count_round_trips(nodes, options.rounds) for nodes in options.nodes}
    rows = [(f"{nodes} nodes", count) for nodes, count in counts.items()]
    print(format_markdown_table(["Network test", "Round trips"], rows))
    ratio = counts[max(counts)] / counts[min(counts)]
    goal = f"{max(counts)} nodes take at most {_MAX_RATIO:g} times the round trips of {min(counts)}"
    return report_goals([goal] if ratio > _MAX_RATIO else [])


def _count_round_trips(nodes: int, rounds: int) -> int:
    """Return the round trips of a run that passes, with its logins and its cleanup."""
    with start_bench_lab(nodes, 0.0, "g") as (lab, relay):
        inventory = yaml.safe_load(lab.inventory.read_text("utf-8"))
        inventory["limits"] |= dict.fromkeys(_TIMEOUTS, _TIMEOUT_SECONDS)
        lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
        arguments = [
            "network",
            f"--inventory={lab.inventory}",
            f"--reports={lab.folder / 'reports'}",
        ]
        # Load on the machine can only raise a count.
        return min(relay.count_round_trips(partial(run_suite, arguments)) for _ in range(rounds))


if __name__ == "__main__":
    raise SystemExit(main())
