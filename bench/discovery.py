"""Counts the round trips of `health --ssh` and of a health run with an inventory."""

from __future__ import annotations

import argparse
import re
import subprocess
import sys
from functools import partial
from typing import Final

import yaml

from bench.lab_testbed import start_bench_lab

_MAX_EXTRA_ROUND_TRIPS: Final = 6
_MAIN: Final = "import rke2_acceptance.cli as c; exit(c.main())"
_USE_INVENTORY_LIMIT: Final = (
    "import rke2_acceptance.discovery.discover as d; assert d._PARALLEL_COMMANDS; "
    "d._PARALLEL_COMMANDS = d.Limits().parallel_commands; "
)
"""Makes discovery run no more commands at once than a run with an inventory does."""


def main() -> int:
    """Print the counts, and return 1 if discovery adds too many on the smallest cluster."""
    parser = argparse.ArgumentParser(prog="python -m bench.discovery", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[6], help="cluster sizes")
    parser.add_argument("--rounds", type=int, default=3, help="counts to take the lowest of")
    options = parser.parse_args()
    extra = {nodes: _count_extra_round_trips(nodes, options.rounds) for nodes in options.nodes}
    if is_missed := extra[min(extra)] > _MAX_EXTRA_ROUND_TRIPS:
        print(f"goal missed: health --ssh adds at most {_MAX_EXTRA_ROUND_TRIPS} round trips")
    return int(is_missed)


def _count_extra_round_trips(nodes: int, rounds: int) -> int:
    """Print the round trips of whole runs, with their logins, and return what `--ssh` adds."""
    with start_bench_lab(nodes, 0.0, "g") as (lab, relay):
        # A discovered cluster has the default limits, so the inventory gets them too.
        inventory = yaml.safe_load(lab.inventory.read_text("utf-8"))
        del inventory["limits"]
        lab.inventory.write_text(yaml.safe_dump(inventory), "utf-8")
        # With a ProxyCommand, OpenSSH's own handshake would be counted instead of the suite's.
        config, text = lab.folder / "ssh_config_jump", lab.ssh_config.read_text("utf-8")
        config.write_text(re.sub(r"ProxyCommand .* ", "ProxyJump ", text), "utf-8")
        ssh = [f"--ssh={lab.cluster.first_control_plane.name}", f"--ssh-config={config}"]

        def count(code: str, target: list[str]) -> int:
            reports = f"--reports={lab.folder / 'reports'}"
            command = [sys.executable, "-c", code, "health", *target, reports]
            run = partial(subprocess.check_output, command)
            return min(relay.count_round_trips(run) for _ in range(rounds))

        baseline = count(_MAIN, [f"--inventory={lab.inventory}"])
        extra = count(_MAIN, ssh) - baseline
        extra_at_same_limit = count(_USE_INVENTORY_LIMIT + _MAIN, ssh) - baseline
    print(
        f"health on {nodes} nodes: {baseline} round trips with an inventory, {extra:+} with --ssh, "
        f"and {extra_at_same_limit:+} with --ssh at the inventory's limit of concurrent commands"
    )
    return extra


if __name__ == "__main__":
    raise SystemExit(main())
