"""The risks that a named person can accept although they are not gates of the step."""

from typing import Final

RISKS_BY_STEP: Final = {
    "before": ("volumes", "undrained", "unstaged", "newer-data", "lost-writes"),
    "next": (
        *("quorum", "regained-quorum", "off-majority", "volumes", "killall", "unsaved"),
        *("undrained", "unstaged", "normal-start", "stale-caches", "vanished", "startup"),
        *("reused-ids", "lost-writes"),
    ),
    "abandon": ("unrecovered", "vanished"),
}
RISKS_OF_ONE_NODE: Final = ("unsaved", "killall", "stale-caches", "vanished", "startup")
"""These may be followed by a space and a node's name. Without one, they cover every node."""
