"""The options and markers of a roll. Every pytest run loads this, so it imports almost nothing."""

import re
from typing import Any, Final

lazy import pytest

COMMANDS: Final = ("upgrade", "maintenance")
ACTIONS: Final = {
    "check": "report whether the cluster is ready for an upgrade, and open no roll",
    "before": "check that the roll may start, and open or resume it",
    "next": "check that a node may go now, and reserve it",
    "node": "wait until a changed node has recovered",
    "after": "check that everything is back, and complete the roll",
    "status": "show where the roll stands",
    "abandon": "close the roll without completing it",
    "watch": "follow the whole roll, whoever performs it",
}
GATE_OPTIONS: Final[dict[str, dict[str, Any]]] = {
    "--resume": {
        "action": "store_true",
        "default": None,
        "help": "next: continue with a node that is already reserved or has failed",
    },
    "--no-wait": {
        "action": "store_true",
        "default": None,
        "help": "next: exit 1 at once if the node cannot go yet, instead of waiting",
    },
    "--parallel": {
        "metavar": "N",
        "help": "before: let up to N agents go at once, after the first has passed alone",
    },
    "--snapshot-copy": {
        "metavar": "PATH",
        "help": "before: where the off-node copy of the snapshot is",
    },
    "--token-file": {
        "metavar": "PATH",
        "help": "before: your saved server token, to verify the snapshot in full",
    },
    "--checks": {
        "action": "append",
        "metavar": "PATH",
        "help": "before, next, node, after, watch: your own pytest checks between nodes",
    },
    "--no-checks": {
        "action": "store_true",
        "default": None,
        "help": "before: go on without the checks that the roll or the inventory has",
    },
    "--network": {
        "action": "store_true",
        "default": None,
        "help": "before: test the pod network in before, on each changed node and in after",
    },
    "--no-network": {
        "action": "store_true",
        "default": None,
        "help": "before: go on without the network test that the roll has",
    },
}
"""The options whose values a gate finds in `roll.options`, such as `snapshot_copy`.

The help of each option of a roll starts with the actions that take it.
"""
ROLL_OPTIONS: Final[dict[str, dict[str, Any]]] = {
    "--to": {
        "metavar": "VERSION",
        "help": "before, check: the RKE2 version, such as v1.36.4+rke2r1",
    },
    "--kind": {
        "metavar": "KIND",
        "help": "before, next, node, after, status, abandon, watch: the kind of maintenance",
    },
    "--node": {"action": "append", "metavar": "NAME", "help": "before, next, node: the node"},
    "--drain": {
        "action": "store_true",
        "default": None,
        "help": "before, check: nodes will be drained, so check budgets and spare room",
    },
    "--accept": {
        "action": "append",
        "metavar": "'NAME: reason'",
        "help": "before, next, node, after, watch, check: accept a known failure",
    },
    "--skip": {
        "action": "append",
        "metavar": "'NODE: reason'",
        "help": "before, next, node, after, watch, check: leave out a dead or absent node",
    },
    "--reason": {"metavar": "TEXT", "help": "abandon: why the roll is closed"},
    "--json": {"action": "store_true", "default": None, "help": "status: print JSON"},
    **GATE_OPTIONS,
}
MARKER_PATTERN: Final = re.compile(rf"\b({'|'.join(COMMANDS)})_({'|'.join(ACTIONS)})\b")


def list_actions_of_option(name: str) -> list[str]:
    """Return the actions that take an option of a roll."""
    actions: str = ROLL_OPTIONS[name]["help"].partition(":")[0]
    return actions.split(", ")


def list_given_options(config: pytest.Config) -> dict[str, Any]:
    """Return the value of each option of a roll that was given, by its short name."""
    values = {name: config.getoption(f"--rke2-{name[2:]}") for name in ROLL_OPTIONS}
    return {name: value for name, value in values.items() if value is not None}


def parse_marker(markexpr: str) -> tuple[str, str] | None:
    """Return the command and the action that `-m` selects, or None if it selects no roll."""
    match = MARKER_PATTERN.fullmatch(markexpr.strip())
    return (match[1], match[2]) if match else None
