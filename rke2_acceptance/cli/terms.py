"""What `explain` says about the verdicts, and about the other words with which a run stops.

PYTEST_DONT_REWRITE: the command imports this module before pytest starts.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from rke2_acceptance.common.workstation.installation import COMMAND_NAME
from rke2_acceptance.procedures.gates import FREEZE_ADVICE
lazy from rke2_acceptance.components.restore_drill.seal import SEAL_DIR

_SEE_STATUS: Final = f"`{COMMAND_NAME} status` shows what is open, and prints the next command."
_REPAIR: Final = "Remove the cause that the card names, and run its `re-run` command."
_GO_ON: Final = "Go on if the run exits 0."

TERMS: Final = {
    "PASS": ("The condition is met.", _GO_ON),
    "FAIL": ("The condition is not met.", _REPAIR),
    "STOP": ("A gate has failed, so you must not continue.", _REPAIR),
    "UNKNOWN": (
        "The check was inconclusive, for example after a timeout. That never counts as a pass.",
        _REPAIR,
    ),
    "BLOCKED": (
        "The gate did not run, because it waits for another gate, the lock or the latch.",
        _SEE_STATUS,
    ),
    "UNAUTHORIZED": (
        "The gate disrupts the cluster, and nobody has authorized that. Nothing was changed.",
        "Ask the person who is responsible, and add --authorize=NAME with that person's name.",
    ),
    "DEFERRED": ("The gate cannot be checked yet, and holds nothing back.", _GO_ON),
    "ATTESTED": ("A named person has signed off with --attest. Nothing was measured.", _GO_ON),
    "ACCEPTED": (
        "A named person has decided with --accept to go on despite a FAIL or an UNKNOWN.",
        "Repair the cause when you can, and run the gate again.",
    ),
    "WARN": (
        "The check passed with a warning.",
        "Read the warning. It stops you only under --fail-on=warning.",
    ),
    "latch": (
        (
            "A marker on the admin host and in the log, which blocks drills, upgrades and "
            "maintenance for every operator. A failed undo or a FREEZE sets it, and a drill of "
            "your own sets it until it has passed."
        ),
        (
            f"`{COMMAND_NAME} status` shows what must be repaired. Once the cluster has "
            f"recovered, run `{COMMAND_NAME} --clear-latch='NAME: what was done'`."
        ),
    ),
    "lock": (
        "A marker that allows only one drill at a time. A killed run leaves it behind.",
        (
            "Wait for the other drill. If you are sure that its process is dead, run "
            f"`{COMMAND_NAME} --release-lock='NAME: why'`."
        ),
    ),
}
"""The meaning of each word, and what to do about it."""


def describe_term(word: str) -> tuple[str, Iterable[tuple[str, str]]] | None:
    """Return the heading and the rows that explain a word in any case, or None if it is unknown."""
    if word.upper() in {"FREEZE", "FROZEN"}:
        return "FREEZE: an etcd restore stopped halfway", _describe_freeze()
    for term, (meaning, action) in TERMS.items():
        if term.lower() == word.lower():
            return term, [("meaning", meaning), ("what to do", action)]
    return None


def _describe_freeze() -> Iterator[tuple[str, str]]:
    """Yield the labelled rows that describe a FREEZE and the ways out of it."""
    yield (
        "meaning",
        (
            "The restore failed or was interrupted after its reset had begun. The suite undoes "
            "nothing and locks every drill. Touch nothing, and install no add-ons or workloads."
        ),
    )
    yield (
        "state",
        (
            f"`{COMMAND_NAME} status` and the report show what was observed. RKE2 moves the old "
            "database to db/etcd-old-*, writes db/reset-flag once the snapshot is restored, and "
            "removes the flag at the next normal start. If the reset failed before it wrote the "
            "flag, the database may be missing or incomplete."
        ),
    )
    yield from label_first_lines(FREEZE_ADVICE.rows)
    yield (
        "starting",
        (
            f"A server refuses to start while {SEAL_DIR} contains a file named sealed-* or "
            "reset-*. Do not remove that file by hand."
        ),
    )
    yield (
        "restoring",
        (
            f"`{COMMAND_NAME} restore status` shows the servers as they are now, and prints each "
            "command of options 1 and 2 once it is safe."
        ),
    )
    yield "afterwards", f"{COMMAND_NAME} --clear-latch='NAME: which option recovered the cluster'"
    yield "", f"Then run the gates that `{COMMAND_NAME} status` lists."


def label_first_lines(rows: dict[str, list[str]]) -> Iterator[tuple[str, str]]:
    """Yield each line as a row. Only the first line under a label carries that label."""
    for label, lines in rows.items():
        for index, line in enumerate(lines):
            yield "" if index else label, line
