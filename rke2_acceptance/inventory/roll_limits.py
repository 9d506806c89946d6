"""The timeouts of upgrades and maintenance."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class RollLimits:
    """These are keys of the inventory's `limits` table. Times are in seconds."""

    roll_node: float = 1800.0
    """Suite: How long a node may take to pass its gates, and how long health excuses it.

    RKE2 itself gives up on replacing its static pods after 30 minutes.
    """
    roll_recovery: float = 600.0
    """Suite: How long `next` and `after` wait for workloads, add-ons and charts to recover."""
    roll_poll: float = 5.0
    """Suite: The interval between checks of a node or of the cluster during a roll."""
    roll_settle: float = 60.0
    """Suite: How long a changed node must stay healthy before it passes."""
    roll_idle: float = 14400.0
    """Suite: How long `watch` waits for the next node to change, or for the final snapshot."""
    roll_start_max_age: float = 3600.0
    """Suite: The maximum age of the snapshot and of `before` when the first node starts."""
    roll_mixed_versions: float = 86400.0
    """Suite: How long after the start of an upgrade health excuses mixed versions."""
    roll_disk_free_bytes: int = 3 * 2**30
    """Suite: The free space that each node needs for the images of the new RKE2 version."""
