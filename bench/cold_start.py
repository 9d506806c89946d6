"""The two times that somebody waits for, from the start of a process, 10 ms from the cluster."""

from __future__ import annotations

from statistics import median

from bench.figures import MAX_LOGIN_GROWTH, ROUND_TRIP_SECONDS, SUITE_NAME
from bench.lab_testbed import start_bench_lab
from bench.turn import measure_cold_start

_TURNS = ((SUITE_NAME, "state"), ("testinfra ssh, shared", "state"), (SUITE_NAME, "every_node"))
_ROUNDS = 5


def main() -> int:
    """Print medians; 1 if the API answers later than to testinfra, or logins grow too fast."""
    ratios, logins = [], []
    for nodes in (6, 100):
        with start_bench_lab(nodes, ROUND_TRIP_SECONDS) as (built, _):
            rounds = [[measure_cold_start(built, *turn) for turn in _TURNS] for _ in range(_ROUNDS)]
        ours, theirs, login = map(median, zip(*rounds, strict=True))
        ratios.append(ours / theirs)
        logins.append(login)
        print(
            f"{nodes} nodes: API {ours:.2f} s, {ratios[-1]:.2f} times testinfra's shared ssh "
            f"(at most 1); logins {login:.2f} s"
        )
    grown = logins[1] / logins[0]
    print(f"logins, 100 nodes instead of 6: {grown:.1f} times (at most {MAX_LOGIN_GROWTH:g})")
    return int(max(ratios) > 1 or grown > MAX_LOGIN_GROWTH)


if __name__ == "__main__":
    raise SystemExit(main())
