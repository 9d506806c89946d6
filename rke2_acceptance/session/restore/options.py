"""The options of a restore. Every pytest run loads this, so it imports almost nothing."""

from typing import Any, Final

RESTORE_OPTIONS: Final[dict[str, dict[str, Any]]] = {
    "--snapshot": {"metavar": "FILE", "help": "the snapshot to restore, or its name on a server"},
    "--keep-data": {
        "action": "store_true",
        "default": None,
        "help": "if quorum is lost for good: restore the newest database of the surviving servers",
    },
    # `preflight` takes this option too, once for each server.
    "--server": {
        "action": "append",
        "metavar": "NODE",
        "help": "the server to restore on (default: that of --ssh)",
    },
    "--rollback": {
        "action": "store_true",
        "default": None,
        "help": "also go back to the snapshot's version; by default, undo the latest upgrade",
    },
    "--installer": {"metavar": "FILE", "help": "the script that installs RKE2 in a rollback"},
    "--artifacts": {
        "metavar": "DIR",
        "help": "with --rollback: the old release's files, for an air gap",
    },
    "--save-to": {
        "metavar": "DIR",
        "help": "where to save the present state (default: rke2-restore-files)",
    },
    "--off": {
        "action": "append",
        "metavar": "'NODE: reason'",
        "help": "state that a node is off and cannot start by itself",
    },
    "--back": {"action": "append", "metavar": "NODE", "help": "let a node that was off take part"},
    "--destroyed": {
        "action": "append",
        "metavar": "'NODE: how'",
        "help": "attest that a node's data no longer exists",
    },
    "--replace": {
        "action": "append",
        "metavar": "'ID: reason'",
        "help": "the lead's decision to reset again after this unfinished restore",
    },
}
"""The options that only a restore has. It shares the others with rolls."""
OPTIONS_BY_STEP: Final = {
    "before": (
        *("--snapshot", "--keep-data", "--token-file", "--server", "--rollback", "--to"),
        *("--installer", "--artifacts", "--save-to", "--accept", "--off", "--back"),
        *("--destroyed", "--replace"),
    ),
    "next": ("--accept", "--off", "--back", "--destroyed", "--no-wait"),
    "status": (),
    "after": ("--accept", "--off", "--destroyed", "--no-wait"),
    "abandon": ("--accept", "--off", "--back", "--destroyed", "--installer", "--no-wait"),
}
