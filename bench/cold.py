"""The two times that somebody waits for, from the start of a process, 10 ms from the cluster."""

from __future__ import annotations

from statistics import median

from bench.figures import GOAL_EVERY_NODE, ROUND_TRIP, SUITE
from bench.stand import stand
from bench.turn import from_nothing

_TURNS = ((SUITE, "state"), ("testinfra ssh, shared", "state"), (SUITE, "every_node"))
_ROUNDS = 5


def main() -> int:
    """Print medians; 1 if the API answers later than to testinfra, or logins grow too fast."""
    ratios, logins = [], []
    for nodes in (6, 100):
        with stand(nodes, ROUND_TRIP) as (built, _):
            rounds = [[from_nothing(built, *turn) for turn in _TURNS] for _ in range(_ROUNDS)]
        ours, theirs, login = map(median, zip(*rounds, strict=True))
        ratios.append(ours / theirs)
        logins.append(login)
        print(
            f"{nodes} nodes: API {ours:.2f} s, {ratios[-1]:.2f} times testinfra's shared ssh "
            f"(at most 1); logins {login:.2f} s"
        )
    grown = logins[1] / logins[0]
    print(f"logins, 100 nodes instead of 6: {grown:.1f} times (at most {GOAL_EVERY_NODE:g})")
    return int(max(ratios) > 1 or grown > GOAL_EVERY_NODE)


if __name__ == "__main__":
    raise SystemExit(main())
