"""Measures the contestants side by side on the embedded lab and prints their figures."""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from bench import opening
from bench.contestants import CONTESTANTS, BenchError
from bench.figures import (
    ACTIONS,
    GROWTH,
    ROUND_TRIP,
    SUITE,
    Figures,
    growth,
    growth_range,
    missed,
    table,
)
from bench.stand import Stand, StandError, stand
from bench.turn import from_nothing, take_turn

if TYPE_CHECKING:
    from bench.relay import RelayProcess

_SIZES = (6, 24, 100)
_COMMANDS = 5


def main() -> int:
    """Measure and print; 1 when a contestant was not answered or the suite misses a goal."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="turns (others on over 6 nodes: 1)")
    parser.add_argument("--only-suite", action="store_true", help="no other contestant, no page")
    parser.add_argument("--pages", action="store_true", help="only the apply log's page")
    parser.add_argument("--nodes", type=int, nargs="+", default=_SIZES, help="cluster sizes")
    options = parser.parse_args()
    # `ssh` ends its jump by SIGHUP: ignored, as under nohup, the jump would stay for ever.
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)
    if options.pages:
        return _ended(_pages())
    sizes: dict[int, list[Figures]] = {}
    try:
        for nodes in options.nodes:
            sizes[nodes] = _measure(nodes, options.rounds, only_suite=options.only_suite)
    except (StandError, BenchError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    print("\nmedians; in brackets: times the suite's\n")
    for nodes, figures in sizes.items():
        print(f"{table(nodes, figures)}\n")
    _tell_growth(sizes)
    missing = missed({nodes: figures[0] for nodes, figures in sizes.items()})
    missing += [] if options.only_suite else _pages()
    return _ended(missing)


def _ended(missing: list[str]) -> int:
    for goal in missing:
        print(f"goal missed: {goal}")
    if not missing:
        print("every goal is reached")
    return 1 if missing else 0


def _pages() -> list[str]:
    """Open the pages of a short log and a long one; the goals that the long one misses."""
    pages = opening.measured()
    if pages is None:
        print("apply-log.html is not opened: chromium is not installed")
        return []
    few, many = pages
    print("\n".join(opening.told(few, many)))
    return opening.missed(many)


def _tell_growth(sizes: dict[int, list[Figures]]) -> None:
    """How each contestant grows with the cluster."""
    if len(sizes) < 2:
        return
    smallest, largest = sizes[min(sizes)], sizes[max(sizes)]
    for action in GROWTH:
        grown = ", ".join(
            f"{small.name} {growth(small, large, action):.1f}x "
            + "({:.1f} to {:.1f})".format(*growth_range(small, large, action))
            for small, large in zip(smallest, largest, strict=True)
        )
        print(f"{ACTIONS[action]}, {max(sizes)} nodes instead of {min(sizes)}: {grown}")


def _contestants(*, only_suite: bool) -> list[str]:
    found = [SUITE]
    if only_suite:
        return found
    if shutil.which("ssh") is None:
        print("only the suite is measured: the others reach a node through the `ssh` command")
        return found
    found += [name for name in CONTESTANTS if name not in (SUITE, "ansible")]
    if Path(sys.executable).with_name("ansible").exists():
        found.append("ansible")
    else:
        print("ansible is not measured: `make bench` installs it, this interpreter has none")
    return found


def _measure(nodes: int, rounds: int, *, only_suite: bool) -> list[Figures]:
    """Turns of all contestants one after the other, so that a busy moment meets each."""
    with stand(nodes, 0.0) as near, stand(nodes, ROUND_TRIP) as far:
        print(f"{nodes} nodes")
        figures = {name: Figures(name) for name in _contestants(only_suite=only_suite)}
        _count_round_trips(*near, figures[SUITE])
        for number in range(1, rounds + 1):
            for round_trip, (built, relay) in ((0.0, near), (ROUND_TRIP, far)):
                print(f"  round {number} of {rounds}, +{round_trip * 1000:.0f} ms", flush=True)
                for each in figures.values():
                    # The others need minutes for one turn on a large cluster.
                    if number == 1 or each.name == SUITE or nodes <= min(_SIZES):
                        _turn(built, relay, each, round_trip)
    return list(figures.values())


def _count_round_trips(built: Stand, relay: RelayProcess, figures: Figures) -> None:
    """Let the relay count the round trips of each action, over connections that are open."""
    contestant = CONTESTANTS[figures.name](built)
    try:
        contestant.connect()
        for action in ("command", "quorum", "state", "every_node", "whole"):
            run = getattr(contestant, action)
            figures.of(action).round_trips += [relay.count_round_trips(run) for _ in range(3)]
    finally:
        contestant.close()


def _turn(built: Stand, relay: RelayProcess, figures: Figures, round_trip: float) -> None:
    actions = [*["command"] * _COMMANDS, "quorum", "state", "every_node"]
    if figures.name == SUITE:
        actions.append("whole")
    relay.take_connections()
    answer = take_turn(built, figures.name, actions)
    for action, seconds in answer["seconds"].items():
        figures.of(action).at(round_trip).extend(seconds)
    figures.mib.append(answer["mib"])
    figures.connections.append(relay.take_connections())
    for cold in GROWTH:
        seconds = from_nothing(built, figures.name, cold.removeprefix("cold "))
        figures.of(cold).at(round_trip).append(seconds)


if __name__ == "__main__":
    raise SystemExit(main())
