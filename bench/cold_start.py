"""Measures the API queries and the node logins from process start, at 10 ms round-trip time."""

from __future__ import annotations

import argparse
from statistics import median

from bench.figures import MAX_LOGIN_GROWTH, ROUND_TRIP_SECONDS, SUITE_NAME
from bench.lab_testbed import start_bench_lab
from bench.turn import measure_cold_start

_TURNS = ((SUITE_NAME, "state"), ("testinfra ssh, shared", "state"), (SUITE_NAME, "every_node"))
_MAX_TIME_RATIO = 1.0
"""The longest that the suite may take for the API queries, relative to testinfra."""


def main() -> int:
    """Print the medians, and return 1 if a goal is missed.

    The API queries must be no slower than with testinfra, and the time for the logins must not grow
    too fast with the number of nodes.
    """
    parser = argparse.ArgumentParser(prog="python -m bench.cold_start", description=__doc__)
    # Single ratios scatter so widely that the median of 15 rounds varies by 0.06 between runs.
    parser.add_argument("--rounds", type=int, default=60, help="number of rounds")
    options = parser.parse_args()
    ratios, logins = [], []
    for nodes in (6, 100):
        with start_bench_lab(nodes, ROUND_TRIP_SECONDS) as (testbed, _):
            rounds = [
                [measure_cold_start(testbed, *turn) for turn in _TURNS]
                for _ in range(options.rounds)
            ]
        suite_seconds, testinfra_seconds, login = map(median, zip(*rounds, strict=True))
        # A machine's speed drifts, so each time is compared with the one from the same round.
        ratios.append(median(suite / testinfra for suite, testinfra, _ in rounds))
        logins.append(login)
        print(
            f"{nodes} nodes: API {suite_seconds:.2f} s, {ratios[-1]:.2f} times as long as "
            f"testinfra's shared ssh ({testinfra_seconds:.2f} s), "
            f"expected at most {_MAX_TIME_RATIO:g}; logins {login:.2f} s"
        )
    growth = logins[1] / logins[0]
    print(
        f"logins, 100 nodes instead of 6: {growth:.1f} times as long (at most {MAX_LOGIN_GROWTH:g})"
    )
    return int(max(ratios) > _MAX_TIME_RATIO or growth > MAX_LOGIN_GROWTH)


if __name__ == "__main__":
    raise SystemExit(main())
